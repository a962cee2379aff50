//! Aligns rows of text in columns.

use std::fmt::Write as _;

/// Rows of cells, each column as wide as its widest cell.
pub(crate) fn table(rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut out = String::new();
    let rows: Vec<Vec<String>> = rows.collect();
    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    for row in &rows {
        let mut line = String::from(" ");
        for (cell, width) in row.iter().zip(&widths) {
            if *width > 0 {
                let _ = write!(line, " {cell:width$}  ");
            }
        }
        let _ = writeln!(out, "{}", line.trim_end());
    }
    out
}
