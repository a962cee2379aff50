//! Whoever lacks the key can neither read a sealed form nor make one that a node opens.

use super::*;
use crate::manifest::{AnyChangeSet, Manifest};

const CONTENT: &str = "a password of the database";

fn assert_needs_the_key(
    seal: impl Fn(&Key) -> Result<Vec<u8>, TooLarge>,
    opens: impl Fn(Vec<u8>, Key) -> bool,
) {
    let own = Key([1; 32]);
    let sealed = seal(&own).unwrap();
    assert!(!String::from_utf8_lossy(&sealed).contains(CONTENT), "it is readable");
    assert!(!opens(seal(&Key([2; 32])).unwrap(), own.clone()), "another key can make one");
    assert!(opens(sealed, own));
}

#[test]
fn changes_need_the_key() {
    let bundle = Bundle {
        text: CONTENT.to_owned(),
        key: None,
        witness: None,
        tokens: None,
        others: BTreeMap::new(),
    };
    let inline = ChangeSet::without_files(1, &bundle);
    let manifest = Manifest {
        number: 1,
        bundle,
        key: Key([3; 32]),
        listings: BTreeMap::new(),
        roots: BTreeMap::new(),
        history: Default::default(),
    };
    for update in [AnyChangeSet::Inline(inline), AnyChangeSet::Listed(manifest)] {
        assert_needs_the_key(
            |key| update.seal(key, &[7], [0; NONCE]),
            |sealed, key| AnyChangeSet::open(sealed, &[key], 7).is_ok(),
        );
        assert_needs_the_key(
            |key| update.keep(key, 7, [0; NONCE]),
            |sealed, key| AnyChangeSet::kept(sealed, &[key], 7).is_ok(),
        );
    }
}

#[test]
fn commands_and_their_output_need_the_key() {
    assert_needs_the_key(
        |key| run::Request::Start(vec![CONTENT.to_owned()]).seal(key, 7, [0; NONCE]),
        |sealed, key| run::Request::open(&sealed, &key).is_some(),
    );
    assert_needs_the_key(
        |key| run::Event::Output(CONTENT.into()).seal(key, 7, [0; NONCE]),
        |sealed, key| run::Event::read(&mut &sealed[..], &key, 7).is_ok(),
    );
}

#[test]
fn imports_and_exports_need_the_key() {
    assert_needs_the_key(
        |key| archive::Request::Write(CONTENT.into()).seal(key, 7, [0; NONCE]),
        |sealed, key| archive::Request::open(sealed, &key, 7).is_some(),
    );
    assert_needs_the_key(
        |key| archive::Answer::Piece { bytes: CONTENT.into(), total: 0 }.seal(key, 7, [0; NONCE]),
        |sealed, key| archive::Answer::open(sealed, &key, 7).is_some(),
    );
}
