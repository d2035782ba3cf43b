//! The tables that the simulation writes into the manual and into its README.

use std::{fs, io};

pub(crate) const FIGURES: &str = "docs/figures.md";
pub(crate) const README: &str = "tests/sim/README.md";

/// Prints a table, and writes it into `file` between the two comments with this name.
pub(crate) fn write_table(file: &str, name: &str, table: &str) -> io::Result<()> {
    println!("{table}");
    let (begin, end) = (format!("<!-- {name} -->\n"), format!("<!-- end of {name} -->"));
    let page = fs::read_to_string(file)?;
    let missing = || io::Error::other(format!("{file} has no comments that mark the table {name:?}"));
    let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
    fs::write(file, format!("{before}{begin}{table}{end}{after}"))
}
