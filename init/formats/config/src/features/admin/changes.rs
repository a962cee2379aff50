//! The differences between the API's settings in two files.

use crate::cluster::{Admin, Token};
use crate::shared::changes::{ChangeCost, ChangeList, NamedTable, Row, describe_secret, keyword};

/// Adds the differences in `[admin]` to `list`: the port, the tokens and the TLS settings.
pub(crate) fn compare(list: &mut ChangeList, old: Option<&Admin>, new: Option<&Admin>) {
    let port = |admin: &Admin| {
        let Admin { port, tokens: _, tls: _ } = admin;
        format!("port {port}")
    };
    let [was, becomes] = [old, new].map(|admin| admin.map(port));
    list.push("admin", was, becomes, ChangeCost::Images);
    if let (Some(old), Some(new)) = (old, new) {
        list.named("admin token", &old.tokens, &new.tokens);
        let tls = |admin: &Admin| {
            let other = admin.tls.certificates != old.tls.certificates;
            let certificates = describe_secret("set", other);
            vec![
                ("tls", ChangeCost::Nothing, keyword(admin.tls.mode)),
                ("certificates", ChangeCost::Nothing, certificates),
            ]
        };
        list.rows("admin", [old, new].map(tls));
    }
}

impl NamedTable for Token {
    fn name(&self) -> &str {
        &self.name
    }

    fn summary(&self) -> String {
        "valid".to_owned()
    }

    fn rows(&self, old: Option<&Self>) -> Vec<Row> {
        let Token { name: _, sha256, role } = self;
        let other = old.is_some_and(|old| old.sha256 != *sha256);
        vec![
            ("sha256", ChangeCost::Nothing, describe_secret("token", other)),
            ("role", ChangeCost::Nothing, keyword(*role)),
        ]
    }
}
