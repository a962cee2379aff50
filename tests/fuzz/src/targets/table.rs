//! The table of operators' commands in its form on disk.

use hmac::{Hmac, KeyInit, Mac};
use kodo_engine::codec::{COUNT_LIMIT, Codec, MAC};
use kodo_engine::surface::Effect;
use kodo_engine::table::TableError;
use kodo_engine::{BootId, Config, Engine, Now, limits};
use sha2::Sha256;

use super::Target;

/// Tables: unchanged, and with a new valid signature after mutations of their bodies.
pub const TABLE: Target = Target {
    name: "engine-table",
    run,
    examples: body_examples,
    words: &[b"kodostat\x01", &[0xff, 0xff, 0xff, 0xff, 0xff, 0x7f], &[0], &[1]],
    longest: limits::STATE + 64,
    inputs: 20_000,
};

fn config() -> Config {
    Config { keeps_state: true, ..super::engine::config().clone() }
}

fn run(bytes: &[u8]) {
    let config = config();
    let codec = Codec::new(&config);
    assert!(codec.decode_table(bytes).is_err(), "nobody guesses a MAC");
    let signed = sign_table(&config, bytes);
    let table = codec.decode_table(&signed);
    assert_ne!(table, Err(TableError::Torn), "the MAC is valid");
    if table.as_ref().is_ok_and(|table| table.serial + 1 == COUNT_LIMIT) {
        // After a write per millisecond for a century, the serial number has reached its limit, and
        // no table follows.
        return;
    }
    // A node accepts any contents of a disk, and writes a newer table beside them.
    let written = table_written_after(&config, &signed);
    let again = codec.decode_table(&written).expect("our own");
    if let Ok(table) = table {
        assert_eq!(again.serial, table.serial + 1);
        assert!(again.registers.len() <= table.registers.len());
    }
}

/// The table that a fresh node writes after it found these bytes in one of its slots.
fn table_written_after(config: &Config, slot: &[u8]) -> Vec<u8> {
    let mut engine = Engine::new(config.clone(), BootId(1), 1, Now::ZERO);
    engine.handle_state(Now::ZERO, [slot, &[]]);
    let mut written = None;
    while let Some(effect) = engine.poll_effect() {
        if let Effect::Persist(_, block) = effect {
            written = Some(block.to_vec());
        }
    }
    written.expect("the node writes a table")
}

/// Makes a table of this cluster from the bytes as its body, with a valid MAC.
fn sign_table(config: &Config, bytes: &[u8]) -> Vec<u8> {
    // The header has 15 bytes: magic and version, cluster id, and length.
    let body = &bytes[..bytes.len().min(limits::STATE - 15 - MAC)];
    let mut table = b"kodostat\x01".to_vec();
    table.extend(config.cluster_id.to_le_bytes());
    table.extend(u16::try_from(body.len()).expect("short").to_le_bytes());
    table.extend(body);
    let mac = Hmac::<Sha256>::new_from_slice(&config.keys[0].0).expect("HMAC takes any key length");
    let mac = mac.chain_update(&table).finalize().into_bytes();
    table.extend(&mac[..MAC]);
    table
}

/// Bodies as a base for mutations: a serial number, then registers of every kind.
fn body_examples() -> Vec<Vec<u8>> {
    let stamp = [0xab, 0x02, 0x04, 0x01];
    let register = |key: &[u8], value: u8| [key, &[value], &stamp].concat();
    let tag = kodo_engine::operator::tag("www");
    // The tag as a varint of five bytes.
    let tag: Vec<u8> = (0..5)
        .map(|n| {
            let seven = u8::try_from(tag >> (7 * n) & 0x7f).expect("seven bits");
            if n < 4 { seven | 0x80 } else { seven }
        })
        .collect();
    let about = |kind: u8| [&[kind], &tag[..]].concat();
    let all = [
        register(&[0, 1], 1),
        register(&about(1), 1),
        register(&about(2), 0),
        register(&[3], 1),
        register(&about(4), 1),
        register(&[5, 0], 1),
    ];
    let whole = [&[7][..], &all.concat()].concat();
    vec![vec![0], whole]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_has_every_kind_of_register() {
        let config = config();
        let bodies = body_examples();
        let table = Codec::new(&config).decode_table(&sign_table(&config, &bodies[1]));
        assert_eq!(table.expect("a valid table").registers.len(), 6);
    }
}
