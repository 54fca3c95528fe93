//! Tests the volume's rules of durability with examples. `naive` compares it with a second model on random programs.

mod naive;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{S_IFDIR, S_IFREG};
use serde_json::json;
use temblor_workloads::plan::Profile;

use super::{Extent, Ino, ROOT, Replace, Volume};
use crate::testbed::disk::survival::Survival;

/// A name in one of two directories.
type Name = (Ino, &'static str);

fn real((directory, name): Name) -> (Ino, &'static OsStr) {
    (directory, OsStr::new(name))
}

fn with_file(profile: Profile, bytes: &[u8]) -> (Volume, Ino) {
    let mut volume = Volume::new(profile);
    let ino = volume.create(real((ROOT, "f")), S_IFREG).unwrap();
    volume.write(ino, 0, bytes).unwrap();
    (volume, ino)
}

/// What is left of `f` if nothing survives that need not.
fn least(volume: &Volume) -> Option<String> {
    let mut volume = volume.clone();
    volume.lose_power(Survival::new(0, 0), None);
    let ino = volume.find(real((ROOT, "f"))).ok()?;
    String::from_utf8(volume.get(ino).unwrap().file.live.read(0, u64::MAX)).ok()
}

#[test]
fn a_sync_of_the_file_keeps_its_name_on_ext4_but_not_by_posix() {
    for (profile, left) in [(Profile::Ext4, Some("old")), (Profile::Posix, None)] {
        let (mut volume, ino) = with_file(profile, b"old");
        volume.sync(ino, Extent::All);
        assert_eq!(least(&volume).as_deref(), left);
    }
}

#[test]
fn a_rename_needs_more_than_fdatasync() {
    let (mut volume, _) = with_file(Profile::Ext4, b"old");
    volume.sync_all();
    let new = volume.create(real((ROOT, "t")), S_IFREG).unwrap();
    volume.write(new, 0, b"newer").unwrap();
    volume.sync(new, Extent::All);
    volume.rename(real((ROOT, "t")), real((ROOT, "f")), Replace::Yes).unwrap();
    volume.sync(new, Extent::Data);
    assert_eq!(
        json!(volume.clone().lose_power(Survival::new(0, 0), None)),
        json!([{ "file": "f", "bytes": [5, 3], "differ": 5, "name": "older" },
               { "file": "t", "bytes": [0, 5], "differ": 5, "name": "back" }])
    );
    volume.sync(ROOT, Extent::All);
    assert_eq!(least(&volume).as_deref(), Some("newer"));
}

#[test]
fn linux_writes_names_back_after_five_seconds_and_data_after_thirty() {
    let (mut volume, _) = with_file(Profile::Ext4, b"data");
    for (seconds, left) in [(4, None), (5, Some("")), (29, Some("")), (30, Some("data"))] {
        volume.advance(Duration::from_secs(seconds));
        assert_eq!(least(&volume).as_deref(), left, "after {seconds} s");
    }
}

#[test]
fn a_sync_after_a_failed_one_writes_nothing() {
    let (mut volume, ino) = with_file(Profile::Ext4, b"data");
    volume.fail_sync(ino);
    volume.sync(ino, Extent::All);
    assert_eq!(
        (volume.get(ino).unwrap().file.live.read(0, 9), least(&volume)),
        (b"data".to_vec(), Some("\0".repeat(4)))
    );
    volume.unmount();
    assert_eq!(volume.get(ino).unwrap().file.live.read(0, 9), [0; 4]);
}

#[test]
fn a_power_failure_can_interrupt_a_synchronous_write_but_a_kill_cannot() {
    for &profile in Profile::ALL {
        let (mut volume, ino) = with_file(profile, b"old");
        volume.sync_all();
        volume.write(ino, 0, b"new").unwrap();
        volume.expect_sync(ino, 0..3, Extent::Data);
        assert_eq!(least(&volume).as_deref(), Some("old"));

        let mut killed = volume.clone();
        killed.unmount();
        assert_eq!(least(&killed).as_deref(), Some("new"));

        // Once that write is over, a kill syncs nothing.
        volume.sync_range(ino, &(0..3), Extent::Data);
        volume.write(ino, 0, b"end").unwrap();
        volume.unmount();
        assert_eq!(least(&volume).as_deref(), Some("new"));
    }
}

#[test]
fn a_synchronous_write_makes_only_its_own_pages_durable() {
    for &profile in Profile::ALL {
        let (mut volume, ino) = with_file(profile, &[b'o'; 4096]);
        volume.sync_all();
        volume.write(ino, 0, &[b'n'; 4096]).unwrap();
        volume.write(ino, 3 * 4096, b"later").unwrap();
        volume.write(ino, 2 * 4096, b"own").unwrap();
        volume.sync_range(ino, &(2 * 4096..2 * 4096 + 3), Extent::Data);
        let left = ["o".repeat(4096), "\0".repeat(4096), "own".to_owned(), "\0".repeat(4093)].concat();
        assert_eq!(least(&volume), Some(left), "{profile:?}");
        assert!(!volume.is_synced(ino));
        volume.sync_range(ino, &(0..3 * 4096 + 5), Extent::Data);
        assert!(volume.is_synced(ino));
    }
}

#[test]
fn a_synchronous_write_also_makes_an_earlier_truncation_and_hole_durable() {
    for &profile in Profile::ALL {
        let (mut volume, ino) = with_file(profile, &[b'o'; 2 * 4096]);
        volume.sync_all();
        volume.punch(ino, 4096..2 * 4096).unwrap();
        volume.truncate(ino, 10_000).unwrap();
        volume.write(ino, 0, &[b'n'; 4096]).unwrap();
        volume.sync_range(ino, &(0..4096), Extent::Data);
        assert_eq!(least(&volume), Some("n".repeat(4096) + &"\0".repeat(10_000 - 4096)), "{profile:?}");
    }
}

#[test]
fn a_sync_writes_all_that_the_sync_of_a_range_has_left() {
    let (mut volume, ino) = with_file(Profile::USUAL, &[b'n'; 3 * 4096]);
    volume.zero(ino, 2 * 4096..2 * 4096 + 1).unwrap();
    volume.sync_range(ino, &(0..1), Extent::Data);
    assert_eq!(least(&volume), Some("n".repeat(4096)));
    volume.sync(ino, Extent::Data);
    assert_eq!(least(&volume), Some("n".repeat(2 * 4096) + "\0" + &"n".repeat(4095)));
}

#[test]
fn a_rename_does_not_write_the_pages_of_a_failed_sync() {
    for &profile in Profile::ALL {
        let (mut volume, _) = with_file(profile, b"old");
        let new = volume.create(real((ROOT, "t")), S_IFREG).unwrap();
        volume.write(new, 0, b"newer").unwrap();
        volume.fail_sync(new);
        volume.rename(real((ROOT, "t")), real((ROOT, "f")), Replace::Yes).unwrap();
        volume.sync_all();
        assert_eq!(least(&volume), Some("\0".repeat(5)), "{profile:?}");
    }
}

#[test]
fn a_full_disk_takes_what_fits_and_what_was_reserved() {
    let (mut volume, ino) = with_file(Profile::Ext4, b"data");
    volume.reserve(ino, 0..8192).unwrap();
    volume.room = Some(1);
    assert_eq!(volume.write(ino, 4, &[1; 20_000]), Ok(3 * 4096 - 4));
    assert_eq!((volume.write(ino, 3 * 4096, b"x"), volume.refused), (Err(Errno::ENOSPC), Some(ino)));
    assert_eq!(volume.reserve(ino, 0..1 << 20), Err(Errno::ENOSPC));
    volume.unlink(real((ROOT, "f"))).unwrap();
    assert_eq!(volume.free(), 3);
}

#[test]
fn a_file_that_is_rewritten_and_closed_is_old_until_the_next_commit() {
    let (mut volume, ino) = with_file(Profile::Ext4, b"old");
    volume.sync_all();
    volume.truncate(ino, 0).unwrap();
    volume.write(ino, 0, b"newer").unwrap();
    volume.close(ino);
    assert_eq!(least(&volume).as_deref(), Some("old"));
    volume.advance(Duration::from_secs(5));
    assert_eq!(least(&volume).as_deref(), Some("newer"));
}

/// A synced `f`, which an unsynced file replaces. Only the directory is synced then.
fn replaced(profile: Profile) -> (Volume, Ino) {
    let (mut volume, _) = with_file(profile, b"old");
    volume.sync_all();
    let new = volume.create(real((ROOT, "t")), S_IFREG).unwrap();
    volume.write(new, 0, b"newer").unwrap();
    volume.rename(real((ROOT, "t")), real((ROOT, "f")), Replace::Yes).unwrap();
    volume.sync(ROOT, Extent::All);
    (volume, new)
}

#[test]
fn on_todays_ext4_a_replaced_file_is_zeros_until_the_next_commit() {
    assert_eq!(least(&replaced(Profile::Ext4).0).as_deref(), Some("newer"));
    let (mut volume, _) = replaced(Profile::USUAL);
    assert_eq!(least(&volume), Some("\0".repeat(5)));
    volume.create(real((ROOT, "other")), S_IFREG).unwrap();
    volume.sync(ROOT, Extent::All);
    assert_eq!(least(&volume).as_deref(), Some("newer"));
}

#[test]
fn a_writeback_that_ends_late_does_not_undo_a_sync() {
    for is_ranged in [false, true] {
        let (mut volume, ino) = replaced(Profile::USUAL);
        volume.write(ino, 0, b"N").unwrap();
        if is_ranged {
            volume.sync_range(ino, &(0..1), Extent::Data)
        } else {
            volume.sync(ino, Extent::Data)
        }
        assert_eq!(least(&volume).as_deref(), Some("Newer"));
        volume.advance(Duration::from_secs(6));
        assert_eq!(least(&volume).as_deref(), Some("Newer"));
    }
}

#[test]
fn only_on_todays_ext4_can_an_append_come_back_as_zeros() {
    for (profile, can) in [(Profile::Ext4, false), (Profile::USUAL, true)] {
        let (mut volume, ino) = with_file(profile, b"old");
        volume.sync_all();
        volume.write(ino, 3, b"new").unwrap();
        let left = BTreeSet::from_iter((0..100).map(|seed| {
            let mut volume = volume.clone();
            volume.lose_power(Survival::new(seed, 500_000), None);
            volume.get(ino).unwrap().file.live.read(0, 9)
        }));
        assert_eq!(left.contains(&b"old\0\0\0"[..]), can, "{profile:?}");
        assert!(left.iter().all(|bytes| bytes.starts_with(b"old")));
    }
}

#[test]
fn two_directories_never_end_up_within_each_other() {
    let mut volume = Volume::new(Profile::Posix);
    let outer = volume.create(real((ROOT, "a")), S_IFDIR).unwrap();
    let inner = volume.create(real((outer, "b")), S_IFDIR).unwrap();
    volume.sync_all();
    volume.rename(real((outer, "b")), real((ROOT, "b")), Replace::Yes).unwrap();
    volume.rename(real((ROOT, "a")), real((inner, "a")), Replace::Yes).unwrap();
    volume.sync(inner, Extent::All);
    assert_eq!(volume.lose_power(Survival::new(0, 0), None), [json!(null); 0]);
}

#[test]
fn a_hole_and_a_removed_file_give_their_memory_back_before_any_sync() {
    let (mut volume, ino) = with_file(Profile::Posix, &vec![1; 100 * 4096]);
    volume.zero(ino, 1..50 * 4096).unwrap();
    assert_eq!((volume.page_counter.pages(), volume.get(ino).unwrap().file.blocks), (51, 51));
    volume.unlink(real((ROOT, "f"))).unwrap();
    assert_eq!(volume.page_counter.pages(), 0);
}

#[test]
fn an_append_tears_exactly_if_it_crosses_a_page_boundary() {
    for synced in 4_040..4_100 {
        let (mut volume, ino) = with_file(Profile::Ext4, &vec![b'a'; synced]);
        volume.sync_all();
        volume.write(ino, synced as u64, &[b'b'; 50]).unwrap();
        let crosses = (4_047..4_096).contains(&synced);
        assert_eq!(volume.tearable(None), crosses.then_some(ino), "{synced}");
        volume.lose_power(Survival::new(0, 1_000_000), Some(super::Tear { ino, number: synced as u32 }));
        assert_eq!(volume.get(ino).unwrap().file.live.size, if crosses { 4_096 } else { synced as u64 + 50 });
    }
}

#[test]
fn an_overwrite_tears_exactly_if_it_changes_two_sectors() {
    for (from, new_bytes) in [(0, 20), (502, 10), (4_086, 10)] {
        let (mut volume, ino) = with_file(Profile::Ext4, &[b'a'; 9_000]);
        volume.sync_all();
        volume.write(ino, from, &[b'b'; 20]).unwrap();
        assert_eq!(volume.tearable(Some(ino)).is_some(), new_bytes < 20);
        volume.lose_power(Survival::new(0, 1_000_000), Some(super::Tear { ino, number: 0 }));
        assert_eq!(least(&volume).unwrap().matches('b').count(), new_bytes);
    }
}
