//! Removes operations on a text from a history.
//!
//! An appended text shows in every later read. If all texts begin with the same byte and have it nowhere else, a text
//! is a list of elements. Then we can remove one element everywhere: its append, and its occurrence in every read.
//! Otherwise, and for plain writes, we also remove all reads that contain the text.

use std::collections::BTreeSet;
use std::ops::Range;

use super::operation::{Action, Object, TimedOperation};

/// The history without the operations in `range`, and the object with any new texts; `None` if the object is no text.
pub(super) fn without(
    object: &Object,
    operations: &[TimedOperation],
    range: Range<usize>,
) -> Option<(Object, Vec<TimedOperation>)> {
    let Object::Text(texts) = object else { return None };
    let text = |number: u32| texts[number as usize].as_slice();
    let remaining: Vec<TimedOperation> = [&operations[..range.start], &operations[range.end..]].concat();
    let written = |operation: &TimedOperation| match operation.action {
        Action::Write(number) | Action::Append(number) => Some(text(number)).filter(|text| !text.is_empty()),
        _ => None,
    };
    let texts_still_written: BTreeSet<&[u8]> = remaining.iter().filter_map(written).collect();
    let delimiter = delimiter(operations.iter().filter_map(written));

    // A removed append that is a unique element is cut out of the reads. For any other change, the reads that contain
    // its text are removed too.
    let mut removed_elements = BTreeSet::new();
    let mut removed_texts = BTreeSet::new();
    for operation in &operations[range] {
        match operation.action {
            // Every read contains the empty text: the earlier content may show again.
            Action::Write(number) => drop(removed_texts.insert(text(number))),
            Action::Append(number) if text(number).is_empty() => {}
            Action::Append(number) if delimiter.is_some() && !texts_still_written.contains(text(number)) => {
                removed_elements.insert(text(number));
            }
            Action::Append(number) => drop(removed_texts.insert(text(number))),
            _ => {}
        }
    }
    removed_elements.retain(|element| !removed_texts.contains(element));

    // A read that gets shorter needs a new entry in the list of texts.
    let mut texts = texts.clone();
    let mut smaller = Vec::with_capacity(remaining.len());
    for operation in remaining {
        let Action::Read(number) = operation.action else {
            smaller.push(operation);
            continue;
        };
        let read = text(number);
        if removed_texts.iter().any(|other| memchr::memmem::find(read, other).is_some()) {
            continue;
        }
        let shortened =
            delimiter.map_or_else(|| read.to_vec(), |delimiter| without_elements(read, delimiter, &removed_elements));
        if shortened.len() == read.len() {
            smaller.push(operation);
        } else {
            smaller.push(TimedOperation { action: Action::Read(texts.len() as u32), ..operation });
            texts.push(shortened);
        }
    }
    Some((Object::Text(texts), smaller))
}

/// The byte that each of these texts begins with and has nowhere else.
fn delimiter<'a>(mut texts: impl Iterator<Item = &'a [u8]>) -> Option<u8> {
    let first = texts.next()?;
    let delimits = |text: &[u8]| text[0] == first[0] && !text[1..].contains(&first[0]);
    (delimits(first) && texts.all(delimits)).then_some(first[0])
}

/// A text without these elements.
fn without_elements(text: &[u8], delimiter: u8, elements: &BTreeSet<&[u8]>) -> Vec<u8> {
    let mut shortened = Vec::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let next = rest[1..].iter().position(|byte| *byte == delimiter).map_or(rest.len(), |at| at + 1);
        let (element, after) = rest.split_at(next);
        if !elements.contains(element) {
            shortened.extend_from_slice(element);
        }
        rest = after;
    }
    shortened
}
