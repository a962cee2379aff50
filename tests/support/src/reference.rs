//! Keeps the generated pages in `docs/reference` current. Each comes from a test beside its
//! subject.

use std::fs;
use std::path::Path;

const NOTICE: &str = "<!-- Generated from the code by `KODO_BLESS=1 cargo test --workspace reference_of`. Do not edit. -->";

/// Panics unless the page has this text. With `KODO_BLESS`, writes it.
pub fn assert_current(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    let page = format!("{}\n\n{NOTICE}\n", text.trim_end());
    if std::env::var_os("KODO_BLESS").is_some() {
        fs::write(&path, &page).expect("a writable checkout");
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|stored| stored == page),
        "docs/reference/{name} is outdated: run this test with KODO_BLESS=1"
    );
}

/// A Markdown table, between empty lines.
pub fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let lines = [head, ["---"; N]].into_iter().map(|row| row.map(str::to_owned)).chain(rows);
    format!("\n{}\n", lines.map(|cells| format!("| {} |\n", cells.join(" | "))).collect::<String>())
}
