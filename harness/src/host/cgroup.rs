//! The limits and counters of this process's control groups, in version 1 or 2. Containers are limited through control
//! groups.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The control groups of a process.
pub(crate) struct Cgroups {
    /// Where their file systems are mounted.
    root: PathBuf,
    /// The content of `/proc/PID/cgroup`.
    membership: String,
}

/// The strictest limit on CPU time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CpuQuota {
    pub cores: f64,
    /// The CPU time that the limited group has used so far.
    pub used: Duration,
}

impl Cgroups {
    pub(super) fn own() -> Self {
        Self { root: PathBuf::from("/sys/fs/cgroup"), membership: read(Path::new("/proc/self/cgroup")) }
    }

    /// The bytes that the strictest limit leaves; `None` if there is no limit.
    pub(crate) fn available_memory(&self) -> Option<u64> {
        // Count only the memory that the kernel can't reclaim. The rest is cached files.
        let counters = ["anon", "shmem", "kernel_stack", "pagetables", "slab_unreclaimable"];
        // Above `memory.high`, the kernel slows a group down until nothing meets its deadlines.
        let in_v2 =
            self.with_ancestors("").filter_map(|group| memory_left(&group, &["memory.max", "memory.high"], &counters));
        let in_v1 = self
            .with_ancestors("memory")
            .filter_map(|group| memory_left(&group, &["memory.limit_in_bytes"], &["total_rss", "total_shmem"]));
        in_v2.chain(in_v1).min()
    }

    /// How many processes of the group the kernel has killed for lack of memory; `None` if no group counts that.
    pub(crate) fn oom_kills(&self) -> Option<u64> {
        let in_v2 = self.with_ancestors("").map(|group| group.join("memory.events"));
        let in_v1 = self.with_ancestors("memory").map(|group| group.join("memory.oom_control"));
        in_v2.chain(in_v1).find_map(|file| field(&read(&file), "oom_kill"))
    }

    /// The threads and processes that the strictest limit leaves; `None` if there is no limit.
    pub(crate) fn available_tasks(&self) -> Option<u64> {
        self.task_limits().map(|(limit, used)| limit.saturating_sub(used)).min()
    }

    /// The limit on threads and processes that leaves the fewest available.
    pub(crate) fn task_limit(&self) -> Option<u64> {
        self.task_limits().min_by_key(|(limit, used)| limit.saturating_sub(*used)).map(|(limit, _)| limit)
    }

    /// The number of threads and processes that the kernel has refused. Kernels differ in which of the nested groups
    /// counts a refusal, so this is their sum.
    pub(crate) fn refused_tasks(&self) -> u64 {
        self.task_groups().filter_map(|group| field(&read(&group.join("pids.events")), "max")).sum()
    }

    /// Each limit on tasks, with the number of tasks that count against it.
    fn task_limits(&self) -> impl Iterator<Item = (u64, u64)> {
        self.task_groups().filter_map(|group| {
            Some((read_number(&group.join("pids.max"))?, read_number(&group.join("pids.current"))?))
        })
    }

    fn task_groups(&self) -> impl Iterator<Item = PathBuf> {
        self.with_ancestors("").chain(self.with_ancestors("pids"))
    }

    pub(crate) fn cpu_quota(&self) -> Option<CpuQuota> {
        let in_v2 = self.with_ancestors("").filter_map(|group| quota_of_v2(&group));
        let in_v1 = self.with_ancestors("cpu").filter_map(|group| self.quota_of_v1(&group));
        in_v2.chain(in_v1).min_by(|one, other| one.cores.total_cmp(&other.cores))
    }

    fn quota_of_v1(&self, group: &Path) -> Option<CpuQuota> {
        let quota_us = read_number(&group.join("cpu.cfs_quota_us"))?;
        let period_us = read_number(&group.join("cpu.cfs_period_us"))?;

        // Another controller counts the time, in a hierarchy of the same shape.
        let name = group.strip_prefix(self.root.join("cpu")).ok()?;
        let used_ns = read_number(&self.root.join("cpuacct").join(name).join("cpuacct.usage"))?;
        Some(CpuQuota { cores: quota_us as f64 / period_us as f64, used: Duration::from_nanos(used_ns) })
    }

    /// The folders of the group of this controller and of its ancestors. Version 2 has one hierarchy, without a name. A
    /// container may see its own group as the root, so some of the folders may not exist.
    fn with_ancestors(&self, controller: &str) -> impl Iterator<Item = PathBuf> {
        let own_group = self.membership.lines().find_map(|line| {
            let (_, rest) = line.split_once(':')?;
            let (controllers, path) = rest.split_once(":/")?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        });
        let mount = self.root.join(controller);
        Path::new(own_group.unwrap_or_default()).ancestors().map(move |group| mount.join(group))
    }
}

/// The number after a name, in a file with one name on each line.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    let mut words = text.lines().map(str::split_whitespace).find(|words| words.clone().next() == Some(name))?;
    words.nth(1)?.parse().ok()
}

/// The text of a file of the kernel; empty if this host lacks it.
pub(super) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number in a file; `None` for `max` and `-1`, which mean that there is no limit.
fn read_number(path: &Path) -> Option<u64> {
    read(path).trim().parse().ok()
}

/// The bytes that remain under the lowest limit in `limit_files`, after subtracting these counters of `memory.stat`.
fn memory_left(group: &Path, limit_files: &[&str], counters: &[&str]) -> Option<u64> {
    let limit = limit_files.iter().filter_map(|name| read_number(&group.join(name))).min()?;
    let statistics = read(&group.join("memory.stat"));
    let used = counters.iter().filter_map(|name| field(&statistics, name));
    Some(used.fold(limit, u64::saturating_sub))
}

fn quota_of_v2(group: &Path) -> Option<CpuQuota> {
    let limit = read(&group.join("cpu.max"));
    let (quota_us, period_us) = limit.trim().split_once(' ')?;
    let cores = quota_us.parse::<f64>().ok()? / period_us.parse::<f64>().ok()?;
    let used_us = field(&read(&group.join("cpu.stat")), "usage_usec")?;
    Some(CpuQuota { cores, used: Duration::from_micros(used_us) })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::{Cgroups, CpuQuota};

    fn with_groups<T>(membership: &str, files: &[(&str, &str)], look: impl Fn(&Cgroups) -> T) -> T {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        look(&Cgroups { root: root.path().to_owned(), membership: membership.to_owned() })
    }

    /// The memory that is left, the kills and the quota, for a process in these groups.
    fn read(membership: &str, files: &[(&str, &str)]) -> (Option<u64>, Option<u64>, Option<CpuQuota>) {
        with_groups(membership, files, |groups| (groups.available_memory(), groups.oom_kills(), groups.cpu_quota()))
    }

    #[test]
    fn memory_high_counts_like_a_limit() {
        let files =
            [("a/memory.max", "max\n"), ("a/memory.high", "700\n"), ("a/memory.stat", "anon 300\npagetables 50\n")];
        assert_eq!(read("0::/a\n", &files).0, Some(350));
    }

    #[test]
    fn the_limit_that_leaves_the_fewest_tasks_counts() {
        let files = [
            ("a/pids.max", "1000\n"),
            ("a/pids.current", "950\n"),
            ("a/pids.events", "max 2\n"),
            ("a/b/pids.max", "250\n"),
            ("a/b/pids.current", "10\n"),
            ("a/b/pids.events", "max 1\n"),
            ("c/pids.max", "max\n"),
            ("c/pids.current", "10\n"),
        ];
        let tasks = |groups: &Cgroups| (groups.available_tasks(), groups.task_limit(), groups.refused_tasks());
        assert_eq!(with_groups("0::/a/b\n", &files, tasks), (Some(50), Some(1000), 3));
        assert_eq!(with_groups("0::/c\n", &files, tasks), (None, None, 0));
    }

    #[test]
    fn the_strictest_ancestor_counts_in_version_2() {
        let files = [
            ("pod/memory.max", "1000\n"),
            ("pod/memory.stat", "anon_thp 1\nanon 300\nfile 500\nshmem 100\n"),
            ("pod/memory.events", "oom 9\noom_kill 7\n"),
            ("pod/cpu.max", "150000 100000\n"),
            ("pod/cpu.stat", "usage_usec 2000000\n"),
            ("pod/shard/memory.max", "max\n"),
            ("pod/shard/memory.events", "oom 9\noom_kill 2\noom_group_kill 0\n"),
            ("pod/shard/cpu.max", "max 100000\n"),
            ("pod/shard/cpu.stat", "usage_usec 5\n"),
        ];
        let quota = CpuQuota { cores: 1.5, used: Duration::from_secs(2) };
        assert_eq!(read("0::/pod/shard\n", &files), (Some(600), Some(2), Some(quota)));
        assert_eq!(read("0::/other\n", &files), (None, None, None));
    }

    #[test]
    fn a_container_of_version_1_sees_its_group_as_the_root() {
        let mut files = [
            ("cpu/cpu.cfs_quota_us", "50000\n"),
            ("cpu/cpu.cfs_period_us", "100000\n"),
            ("cpuacct/cpuacct.usage", "3000000000\n"),
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.stat", "rss 1\ntotal_cache 500\ntotal_rss 300\ntotal_shmem 100\n"),
            ("memory/memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 4\n"),
        ];
        let membership = "4:memory:/docker/1\n3:cpuset:/other\n2:cpu,cpuacct:/docker/1\n0::/\n";
        let quota = CpuQuota { cores: 0.5, used: Duration::from_secs(3) };
        assert_eq!(read(membership, &files), (Some(600), Some(4), Some(quota)));

        files[0].1 = "-1\n";
        assert_eq!(read(membership, &files).2, None);
    }
}
