//! An [`OperatorCommand`] as the name and the JSON body of a request.

use serde::Deserialize as _;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer as _, MapAccess};
use serde_json::Value;

use crate::OperatorCommand;

impl OperatorCommand {
    /// The name of a command, and its body.
    #[must_use]
    pub fn request(&self) -> (String, String) {
        match serde_json::to_value(self) {
            Ok(Value::Object(command)) => {
                let mut named = command.into_iter();
                named.next().map(|(name, body)| (name, body.to_string()))
            }
            Ok(Value::String(name)) => Some((name, Value::Null.to_string())),
            _ => None,
        }
        .unwrap_or_default()
    }

    /// Parses the command with this name and body.
    ///
    /// # Errors
    /// The mistake in the body, and its position.
    pub fn read(name: &str, body: &[u8]) -> serde_json::Result<OperatorCommand> {
        let mut body = serde_json::Deserializer::from_slice(body);
        let command = SingleEntryMap(name, Some(&mut body));
        let command = OperatorCommand::deserialize(MapAccessDeserializer::new(command))?;
        body.end()?;
        Ok(command)
    }
}

/// A name with a separate body, in the form in which serde reads an enum: a map with one entry.
struct SingleEntryMap<'n, D>(&'n str, Option<D>);

impl<'de, D: Deserializer<'de>> MapAccess<'de> for SingleEntryMap<'_, D> {
    type Error = D::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, D::Error> {
        seed.deserialize(self.0.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, D::Error> {
        let body = self.1.take();
        seed.deserialize(body.ok_or_else(|| serde::de::Error::custom("it has one body"))?)
    }
}
