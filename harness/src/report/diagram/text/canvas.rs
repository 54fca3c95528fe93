//! A grid of character cells to draw a diagram on. Lines that meet are joined, and later text never moves earlier text.

use super::glyphs::{Glyph, LEFT, RIGHT};
use super::{Paint, Style};
use crate::host::text::{columns, harmless};

/// A grid that grows downwards and to the right.
#[derive(Debug, Default)]
pub(super) struct Canvas {
    lines: Vec<Vec<Cell>>,
}

#[derive(Clone, Debug, Default)]
struct Cell {
    content: Content,
    paint: Paint,
}

/// What a cell of the grid shows.
#[derive(Clone, Debug, Default)]
enum Content {
    #[default]
    Blank,
    /// Lines in these directions.
    Line {
        directions: u8,
        dashed: bool,
    },
    Glyph(Glyph),
    /// A text that also takes up the following cells.
    Text(String),
    /// Part of the text before it.
    Covered,
}

impl Canvas {
    /// Adds lines in these directions to a cell, unless it has text.
    pub(super) fn line(&mut self, (x, y): (usize, usize), directions: u8, paint: Paint) {
        self.draw((x, y), directions, false, paint);
    }

    /// Adds a dashed line to a cell; an existing line keeps its style.
    pub(crate) fn dashes(&mut self, (x, y): (usize, usize), directions: u8, paint: Paint) {
        self.draw((x, y), directions, true, paint);
    }

    /// Puts a character into a cell.
    pub(crate) fn glyph(&mut self, (x, y): (usize, usize), glyph: Glyph, paint: Paint) {
        *self.cell(x, y) = Cell { content: Content::Glyph(glyph), paint };
    }

    /// Writes a text, beginning at a cell.
    pub(super) fn text(&mut self, (x, y): (usize, usize), text: &str, paint: Paint) {
        for (at, word) in pieces(text) {
            let width = columns(&word);
            *self.cell(x + at, y) = Cell { content: Content::Text(word), paint };
            for covered in 1..width {
                *self.cell(x + at + covered, y) = Cell { content: Content::Covered, paint };
            }
        }
    }

    /// Whether these cells are blank or only have a horizontal line, which text may interrupt.
    pub(crate) fn is_free(&self, (x, y): (usize, usize), width: usize) -> bool {
        let line = self.lines.get(y);
        let is_horizontal = |directions: u8| directions & !(LEFT | RIGHT) == 0;
        (x..x + width).all(|x| match line.and_then(|line| line.get(x)).map(|cell| &cell.content) {
            None | Some(Content::Blank) => true,
            Some(Content::Line { directions, .. }) => is_horizontal(*directions),
            _ => false,
        })
    }

    /// The grid as text, without spaces at the ends of lines.
    pub(super) fn print(&self, style: Style) -> String {
        self.lines.iter().map(|line| print_line(line, style) + "\n").collect()
    }

    fn draw(&mut self, (x, y): (usize, usize), directions: u8, dashed: bool, paint: Paint) {
        let cell = self.cell(x, y);
        match &mut cell.content {
            Content::Blank => *cell = Cell { content: Content::Line { directions, dashed }, paint },
            Content::Line { directions: existing, .. } => *existing |= directions,
            _ => {}
        }
    }

    fn cell(&mut self, x: usize, y: usize) -> &mut Cell {
        if y >= self.lines.len() {
            self.lines.resize_with(y + 1, Vec::new);
        }
        let line = &mut self.lines[y];
        if x >= line.len() {
            line.resize_with(x + 1, Cell::default);
        }
        &mut line[x]
    }
}

/// Splits a text into characters that take up columns, each with its combining marks and its first column.
fn pieces(text: &str) -> Vec<(usize, String)> {
    let mut pieces: Vec<(usize, String)> = Vec::new();
    let mut at = 0;
    for c in harmless(text).chars() {
        let width = columns(c.encode_utf8(&mut [0; 4]));
        match pieces.last_mut() {
            Some((_, piece)) if width == 0 => piece.push(c),
            _ => pieces.push((at, c.to_string())),
        }
        at += width;
    }
    pieces
}

fn print_line(line: &[Cell], style: Style) -> String {
    let mut runs: Vec<(Paint, String)> = Vec::new();
    let length = line.iter().rposition(|cell| !is_blank(cell)).map_or(0, |at| at + 1);
    for cell in &line[..length] {
        let text = match &cell.content {
            Content::Blank => " ".to_owned(),
            Content::Line { directions, dashed } => style.charset.line(*directions, *dashed).to_string(),
            Content::Glyph(glyph) => style.charset.glyph(*glyph).to_string(),
            Content::Text(text) => style.charset.text(text),
            Content::Covered => String::new(),
        };
        match runs.last_mut() {
            Some((paint, run)) if *paint == cell.paint => run.push_str(&text),
            _ => runs.push((cell.paint, text)),
        }
    }
    runs.iter().map(|(paint, run)| style.paint(run, *paint)).collect()
}

fn is_blank(cell: &Cell) -> bool {
    match &cell.content {
        Content::Blank => true,
        Content::Text(text) => text == " ",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Charset, Colours};
    use super::*;
    use crate::report::diagram::text::glyphs::{DOWN, UP};

    fn sheet() -> Canvas {
        let mut canvas = Canvas::default();
        canvas.line((2, 0), UP | DOWN, Paint::Plain);
        (0..4).for_each(|x| canvas.line((x, 0), LEFT | RIGHT, Paint::Fault));
        canvas.glyph((4, 0), Glyph::HeadRight, Paint::Wrong);
        canvas.text((6, 0), "a\u{1b}\u{6f22}b", Paint::Plain);
        canvas
    }

    #[test]
    fn lines_that_meet_join_and_text_takes_the_columns_that_it_needs() {
        let style = |charset| Style { charset, colours: Colours::Without };
        assert_eq!(sheet().print(style(Charset::Unicode)), "──┼─▶ a\\u{1b}\u{6f22}b\n");
        assert_eq!(sheet().print(style(Charset::Ascii)), "--+-> a\\u{1b}\\u{6f22}b\n");
    }

    #[test]
    fn colours_add_nothing_but_escape_sequences() {
        let style = |colours| Style { charset: Charset::Unicode, colours };
        let coloured = sheet().print(style(Colours::Ansi));
        let mut pieces = coloured.split("\u{1b}[");
        let first = pieces.next().unwrap_or_default().to_owned();
        let rest: String = pieces.map(|piece| piece.split_once('m').unwrap().1).collect();
        assert!(coloured.contains("\u{1b}[33m"));
        assert_eq!(first + &rest, sheet().print(style(Colours::Without)));
    }
}
