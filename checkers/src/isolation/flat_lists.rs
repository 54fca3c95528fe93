//! Stores many short lists in two vectors.

/// A list of lists, indexed by number.
#[derive(Debug)]
pub(super) struct FlatLists<T> {
    /// Where each list begins, and where the last one ends.
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T> FlatLists<T> {
    /// An empty collection.
    pub(super) fn new() -> FlatLists<T> {
        FlatLists { starts: vec![0], items: Vec::new() }
    }

    /// Adds an item to the list that is not closed yet.
    pub(super) fn push(&mut self, item: T) {
        self.items.push(item);
    }

    /// Ends a list.
    pub(super) fn close(&mut self) {
        self.starts.push(self.items.len() as u32);
    }

    /// How many lists there are.
    pub(super) fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// The list with this number.
    pub(super) fn get(&self, number: u32) -> &[T] {
        &self.items[self.starts[number as usize] as usize..self.starts[number as usize + 1] as usize]
    }
}

impl FlatLists<u32> {
    /// Sorts `(list, item)` pairs into `list_count` lists, keeping their order.
    pub(super) fn sorted(list_count: usize, pairs: impl Iterator<Item = (u32, u32)> + Clone) -> FlatLists<u32> {
        // This is a counting sort. First count the items of each list and add the counts up.
        // Each list then begins at `starts[list + 1]`.
        let mut starts = vec![0_u32; list_count + 2];
        for (list, _) in pairs.clone() {
            starts[list as usize + 2] += 1;
        }
        for index in 2..starts.len() {
            starts[index] += starts[index - 1];
        }

        // Placing the items moves each `starts[list + 1]` on to the end of its list, which is where the next one
        // begins.
        let mut items = vec![0; starts[list_count + 1] as usize];
        for (list, item) in pairs {
            let next = &mut starts[list as usize + 1];
            items[*next as usize] = item;
            *next += 1;
        }
        starts.pop();
        FlatLists { starts, items }
    }
}
