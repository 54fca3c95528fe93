//! Runs random programs on the simulated file system, and checks what a power failure leaves against a naive model.
//!
//! The naive model keeps a full copy of everything after each step, and looks back through those copies.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;

use nix::libc::{S_IFDIR, S_IFREG};
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Profile;

use super::{Name, real};
use crate::testbed::disk::model::{Extent, Ino, ROOT, Replace, Volume};
use crate::testbed::disk::survival::Survival;

const PROGRAMS: u64 = 600;

#[derive(Clone, Default)]
struct State {
    names: BTreeMap<Name, Ino>,
    /// The bytes of each file, and the pages that were written.
    files: BTreeMap<Ino, (Vec<u8>, BTreeSet<usize>)>,
}

/// Everything is the number of a step.
#[derive(Default)]
struct Naive {
    steps: Vec<State>,
    changed: BTreeMap<Ino, usize>,
    last_resize: BTreeMap<Ino, usize>,
    /// The last sync of each file or directory.
    synced: BTreeMap<Ino, usize>,
    /// Each with its new size; without one, ext4 has begun to write the file back.
    cuts: Vec<(usize, Ino, Option<usize>)>,
    emptied: BTreeSet<Ino>,
    committed: usize,
}

struct Program {
    profile: Profile,
    volume: Volume,
    naive: Naive,
    directories: [Ino; 2],
    seed: u64,
}

impl Naive {
    fn step(&mut self, state: State, changed: &[Ino], last_resize: &[Ino]) {
        self.changed.extend(changed.iter().map(|ino| (*ino, self.steps.len())));
        self.last_resize.extend(last_resize.iter().map(|ino| (*ino, self.steps.len())));
        self.steps.push(state);
    }

    fn flush(&mut self, ino: Ino) {
        let cuts = self.cuts.iter().filter(|(_, of, _)| *of == ino);
        self.committed = cuts.fold(self.committed, |committed, (step, ..)| committed.max(*step));
        self.synced.insert(ino, self.steps.len() - 1);
        self.emptied.remove(&ino);
    }

    fn since_sync(&self, ino: Ino) -> &[State] {
        &self.steps[self.synced.get(&ino).copied().unwrap_or(0)..]
    }
}

impl Program {
    fn run(profile: Profile, seed: u64) -> Self {
        let mut volume = Volume::new(profile);
        let directories = [ROOT, volume.create((ROOT, OsStr::new("d")), S_IFDIR).unwrap()];
        volume.sync_all();
        let mut program = Self { profile, volume, naive: Naive::default(), directories, seed };
        program.naive.step(State::default(), &directories, &directories);
        (0..program.below(50)).for_each(|step| program.step(step as u8 + 1));
        program
    }

    fn below(&mut self, bound: usize) -> usize {
        self.seed = mix(self.seed, &[]);
        (self.seed % bound as u64) as usize
    }

    fn name(&mut self) -> Name {
        (self.directories[self.below(2)], ["a", "b"][self.below(2)])
    }

    fn step(&mut self, byte: u8) {
        let (name, mut state) = (self.name(), self.naive.steps.last().unwrap().clone());
        let Some(ino) = state.names.get(&name).copied() else {
            let ino = self.volume.create(real(name), S_IFREG).unwrap();
            state.names.insert(name, ino);
            state.files.insert(ino, Default::default());
            return self.naive.step(state, &[name.0, ino], &[ino]);
        };
        match self.below(14) {
            0..=4 => self.write(state, ino, byte),
            5 => self.truncate(state, ino),
            6..=9 => self.rename(state, name, ino),
            10 => {
                self.volume.close(ino);
                if self.naive.emptied.remove(&ino) && self.profile.is_ext4() {
                    self.naive.cuts.push((self.naive.steps.len(), ino, None));
                    self.naive.step(state, &[], &[]);
                }
            }
            _ => {
                let (ino, extent) = [(ino, Extent::Data), (ino, Extent::All), (name.0, Extent::All)][self.below(3)];
                self.volume.sync(ino, extent);
                self.naive.flush(ino);
                let steps = if extent == Extent::Data { &self.naive.last_resize } else { &self.naive.changed };
                self.naive.committed = self.naive.committed.max(steps[&ino]);
            }
        }
    }

    fn write(&mut self, mut state: State, ino: Ino, byte: u8) {
        let (bytes, pages) = state.files.get_mut(&ino).unwrap();
        let (from, length) = ([bytes.len(), self.below(10_000)][self.below(2)], 1 + self.below(5_000));
        assert_eq!(self.volume.write(ino, from as u64, &vec![byte; length]), Ok(length));
        let before = (bytes.len(), pages.len());
        bytes.resize(before.0.max(from + length), 0);
        bytes[from..from + length].copy_from_slice(&vec![byte; length]);
        pages.extend(from / 4096..(from + length).div_ceil(4096));
        let has_grown = before != (bytes.len(), pages.len());
        self.naive.step(state, &[ino], &[ino][..usize::from(has_grown)]);
    }

    fn truncate(&mut self, mut state: State, ino: Ino) {
        let size = [0, self.below(12_000)][self.below(2)];
        self.volume.truncate(ino, size as u64).unwrap();
        let (bytes, pages) = state.files.get_mut(&ino).unwrap();
        if size < bytes.len() {
            self.naive.cuts.push((self.naive.steps.len(), ino, Some(size)));
            self.naive.emptied.extend((size == 0).then_some(ino));
        }
        let has_grown = size != bytes.len();
        bytes.resize(size, 0);
        pages.retain(|page| page * 4096 < size);
        self.naive.step(state, &[ino], &[ino][..usize::from(has_grown)]);
    }

    /// Renames, exchanges, links or unlinks.
    fn rename(&mut self, mut state: State, from: Name, ino: Ino) {
        let to = self.name();
        let old = state.names.get(&to).copied();
        let changed = match (self.below(4), old) {
            (0, _) => {
                self.volume.unlink(real(from)).unwrap();
                state.names.remove(&from);
                vec![from.0, ino]
            }
            (_, Some(old)) if old == ino => return,
            (1, None) => {
                self.volume.link(ino, real(to)).unwrap();
                state.names.insert(to, ino);
                vec![to.0, ino]
            }
            (1, Some(old)) => {
                self.volume.rename(real(from), real(to), Replace::Exchange).unwrap();
                state.names.extend([(from, old), (to, ino)]);
                vec![from.0, to.0, ino, old]
            }
            _ => {
                let is_dirty = self.volume.get(ino).unwrap().dirty_since.is_some();
                self.volume.rename(real(from), real(to), Replace::Yes).unwrap();
                if old.is_some() && is_dirty && self.profile == Profile::Ext4DioreadNolock {
                    self.naive.emptied.remove(&ino);
                    self.naive.cuts.push((self.naive.steps.len(), ino, None));
                    self.naive.step(state.clone(), &[], &[]);
                }
                if old.is_some() && self.profile == Profile::Ext4 {
                    self.naive.flush(ino);
                }
                state.names.remove(&from);
                state.names.insert(to, ino);
                vec![from.0, to.0, ino, old.unwrap_or(ino)]
            }
        };
        self.naive.step(state, &changed, &[]);
    }

    /// Fails the power, and compares. Returns how many files are neither old nor new.
    fn check(&self, keep_ppm: u32) -> usize {
        let (mut volume, naive) = (self.volume.clone(), &self.naive);
        let evidence = volume.lose_power(Survival::new(self.seed, keep_ppm), None);
        let all = self.directories.into_iter().flat_map(|directory| [(directory, "a"), (directory, "b")]);
        let names: BTreeMap<Name, Ino> =
            all.clone().flat_map(|name| volume.find(real(name)).map(|ino| (name, ino))).collect();
        let last = naive.steps.last().unwrap();
        match (keep_ppm, self.profile) {
            (1_000_000, _) => assert_eq!(names, last.names),
            (0, profile) if profile.is_ext4() => assert_eq!(names, naive.steps[naive.committed].names),
            (_, profile) if profile.is_ext4() => {
                assert!(naive.steps[naive.committed..].iter().any(|state| state.names == names))
            }
            _ => assert!(all.into_iter().all(|name| {
                naive.since_sync(name.0).iter().any(|state| state.names.get(&name) == names.get(&name))
            })),
        }
        let contents = |ino: &Ino| volume.get(*ino).unwrap().file.live.read(0, u64::MAX);
        let is_same = names == last.names && names.values().all(|ino| contents(ino) == last.files[ino].0);
        assert_eq!(evidence.is_empty(), is_same, "{evidence:?}");
        names.values().filter(|ino| self.check_file(**ino, &contents(ino), keep_ppm)).count()
    }

    fn check_file(&self, ino: Ino, left: &[u8], keep_ppm: u32) -> bool {
        let naive = &self.naive;
        let versions = naive.since_sync(ino).iter().map(|state| state.files.get(&ino).map_or(&[][..], |file| &file.0));
        let versions: Vec<&[u8]> = versions.collect();
        let synced = naive.steps.len() - versions.len();
        let cuts = || naive.cuts.iter().filter(move |(step, of, _)| *of == ino && *step > synced);
        let cut_to = |through: usize| {
            let cuts = cuts().filter(|(step, ..)| *step <= through);
            cuts.fold(versions[0], |bytes, (step, _, size)| match size {
                Some(size) => &bytes[..bytes.len().min(*size)],
                None => versions[step - synced],
            })
        };
        match keep_ppm {
            0 if self.profile == Profile::Ext4DioreadNolock && left != cut_to(naive.committed) => {
                // Only the last writeback may lack its data: the file is as before it, with zeros up to its size.
                let mut writebacks = cuts().filter(|(step, _, size)| *step <= naive.committed && size.is_none());
                let (step, ..) = writebacks.next_back().expect("data is missing without a writeback");
                let mut before = cut_to(step - 1).to_vec();
                before.resize(cut_to(naive.committed).len(), 0);
                assert_eq!(left, before);
            }
            0 => assert_eq!(left, cut_to(if self.profile.is_ext4() { naive.committed } else { 0 })),
            1_000_000 => assert_eq!(left, versions[versions.len() - 1]),
            _ => {}
        }
        let is_a_size = versions.iter().any(|version| version.len() == left.len());
        assert!(
            is_a_size || left.len().is_multiple_of(4096) && versions.iter().any(|version| version.len() > left.len())
        );
        assert!((0..naive.steps.len()).any(|step| left.len() >= cut_to(step).len()), "synced bytes are gone");
        let bases: Vec<&[u8]> = versions.iter().copied().chain(cuts().map(|(step, ..)| cut_to(*step))).collect();
        for (from, sector) in (0..).step_by(512).zip(left.chunks(512)) {
            let had = |version: &&[u8]| {
                let old = version.get(from..version.len().min(from + sector.len())).unwrap_or_default();
                sector.starts_with(old) && sector[old.len()..] == [0; 512][..sector.len() - old.len()]
            };
            assert!(bases.iter().any(had), "the sector at {from} was never so");
        }
        left != versions[0] && left != versions[versions.len() - 1]
    }
}

#[test]
fn a_power_failure_leaves_what_the_naive_model_allows() {
    for &profile in Profile::ALL {
        let mut partial = 0;
        for seed in 0..quick_tier::cases(PROGRAMS) {
            let program = Program::run(profile, seed);
            let checked = std::panic::catch_unwind(|| [0, 300_000, 700_000, 1_000_000].map(|ppm| program.check(ppm)));
            partial += checked.unwrap_or_else(|_| panic!("program {seed} on {profile:?}")).iter().sum::<usize>();
        }
        assert!(partial > quick_tier::cases(PROGRAMS) as usize / 4, "only {partial} files survived in part");
    }
}

#[test]
fn memory_is_freed_with_the_files() {
    for seed in 0..100 {
        let Program { mut volume, .. } = Program::run(Profile::ALL[seed as usize % Profile::ALL.len()], seed);
        for (path, _) in volume.walk().into_iter().rev() {
            let directory = volume.walk().get(path.parent().unwrap()).copied().unwrap_or(ROOT);
            volume.unlink((directory, path.file_name().unwrap())).unwrap();
        }
        volume.sync_all();
        assert_eq!(volume.memory(), Volume::new(Profile::Ext4).memory(), "program {seed}");
    }
}
