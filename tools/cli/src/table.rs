//! Table formatting. Each column is as wide as its widest cell, and colours are used on a terminal.

use std::io::{self, IsTerminal as _};

/// How a cell looks on a terminal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Color {
    #[default]
    None,
    /// Used for headings.
    Faint,
    /// Indicates success.
    Green,
    /// Indicates a warning.
    Yellow,
    /// Indicates a problem.
    Red,
}

impl Color {
    /// Returns `text` in this colour, or unchanged if `colors` is false.
    pub fn paint(self, text: &str, colors: bool) -> String {
        if !colors {
            return text.to_owned();
        }
        let code = match self {
            Self::None => return text.to_owned(),
            Self::Faint => 2,
            Self::Green => 32,
            Self::Yellow => 33,
            Self::Red => 31,
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

/// Whether standard output is a terminal, and `NO_COLOR` is not set.
pub fn has_colors() -> bool {
    let is_off = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    io::stdout().is_terminal() && !is_off
}

/// One line of text, with its control characters escaped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    text: String,
    color: Color,
}

impl Cell {
    /// Creates a cell without colour.
    pub fn new(text: impl Into<String>) -> Self {
        Self::colored(text, Color::None)
    }

    pub fn colored(text: impl Into<String>, color: Color) -> Self {
        let text = input::escape::line(&text.into());
        Self { text, color }
    }

    fn width(&self) -> usize {
        self.text.chars().count()
    }
}

/// Formats rows below their heading, without colours.
pub fn plain<const N: usize>(heading: [&str; N], rows: &[[String; N]]) -> String {
    let heading = heading.map(Cell::new).to_vec();
    let rows = rows.iter().map(|row| row.iter().map(Cell::new).collect());
    render(&std::iter::once(heading).chain(rows).collect::<Vec<_>>(), false)
}

/// Formats rows as aligned columns. The rows may have different numbers of cells.
pub fn render(rows: &[Vec<Cell>], colors: bool) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let width = |column| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(Cell::width)
            .max()
    };
    let widths: Vec<usize> = (0..columns).filter_map(width).collect();
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            line.push_str(&cell.color.paint(&cell.text, colors));
            line.push_str(&" ".repeat(width - cell.width() + 2));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_is_escaped_before_it_is_measured_and_coloured() {
        let rows = [
            vec![Cell::colored("\n\x1b[8m", Color::Red), Cell::new("x")],
            vec![Cell::new("a"), Cell::new("y")],
        ];
        assert_eq!(
            render(&rows, true),
            "\x1b[31m\\n\\u{1b}[8m\x1b[0m  x\na            y\n"
        );
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [
            vec![
                Cell::new("node"),
                Cell::colored("state", Color::Faint),
                Cell::new("x"),
            ],
            vec![Cell::new("127.0.0.1:7050"), Cell::colored("ready", Color::Green)],
        ];
        assert_eq!(
            render(&rows, false),
            "node            state  x\n127.0.0.1:7050  ready\n"
        );
        assert!(render(&rows, true).contains("\x1b[32mready\x1b[0m"));
        let rows = [["eur", "5"], ["points", "12"]].map(|row| row.map(str::to_owned));
        assert_eq!(
            plain(["asset", "amount"], &rows),
            "asset   amount\neur     5\npoints  12\n"
        );
    }
}
