//! What a test may need, and how to get it. Nothing here asks temblor: a broken product must fail its tests, not excuse them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use nix::libc;

use super::process::PATH;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// A program in `PATH`, or a file by its absolute path.
    Program(&'static str),
    /// A module for the `python3` in `PATH`.
    Module(&'static str),
    /// A module for that Python or the system's.
    Driver(&'static str),
    Root,
    /// User namespaces for this user, and for an ordinary one.
    Namespaces,
    OrdinaryNamespaces,
    Machines,
    Fuse,
    Clocks,
    /// An overlay of the checkout, and ptrace.
    Launchers,
    Landlock,
    Ipv6,
    Strace,
    Programs32,
    Browser,
    MongoDb,
    Automerge,
}

/// The Debian packages whose names differ from their programs'.
const PACKAGES: &[(&str, &str)] = &[
    ("/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server"),
    ("/usr/sbin/mosquitto", "mosquitto"),
    ("/usr/share/gocode/src/github.com/go-sql-driver/mysql/driver.go", "golang-github-go-sql-driver-mysql-dev"),
    ("/usr/share/java/zookeeper.jar", "zookeeper"),
    ("cc", "gcc"),
    ("etcd", "etcd-server"),
    ("etcdctl", "etcd-client"),
    ("go", "golang-go"),
    ("initdb", "postgresql"),
    ("java", "default-jre-headless"),
    ("mariadbd", "mariadb-server"),
    ("mosquitto_sub", "mosquitto-clients"),
    ("node", "nodejs"),
    ("pg_ctlcluster", "postgresql"),
    ("sbatch", "slurm-client"),
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
];
const UNSHARE: &str = "unshare --map-root-user --pid --fork --mount-proc";

impl Need {
    pub(crate) const PYTHON: Self = Self::Program("python3");

    pub(crate) fn is_met(self) -> bool {
        static KNOWN: Mutex<BTreeMap<Need, bool>> = Mutex::new(BTreeMap::new());
        *KNOWN.lock().unwrap().entry(self).or_insert_with(|| self.probe())
    }

    fn probe(self) -> bool {
        let script = match self {
            Self::Program(path) if path.starts_with('/') => return Path::new(path).is_file(),
            Self::Landlock if !can_scope_signals() => return false,
            Self::Program("python3") => "python3 -V",
            Self::Program(name) => &format!("command -v {name}"),
            Self::Module(name) => &format!("python3 -c 'import {name}'"),
            Self::Driver(name) => &format!("python3 -c 'import {name}' || /usr/bin/python3 -c 'import {name}'"),
            Self::Root => "[ $(id -u) = 0 ] && unshare --net --pid --fork --mount-proc true",
            Self::OrdinaryNamespaces if nix::unistd::geteuid().is_root() => {
                &format!("setpriv --reuid 65534 --regid 65534 --clear-groups {UNSHARE} true")
            }
            Self::Namespaces | Self::OrdinaryNamespaces | Self::Landlock => &format!("{UNSHARE} true"),
            Self::Machines => &format!("{UNSHARE} --net --uts --ipc true"),
            Self::Fuse => ": </dev/fuse && [ -w /dev/fuse ]",
            Self::Clocks => {
                "cd /proc/sys/kernel; [ $(uname -m) = x86_64 ] && grep user_notif seccomp/actions_avail && ! grep 3 yama/ptrace_scope"
            }
            Self::Launchers => &format!(
                "! grep 3 /proc/sys/kernel/yama/ptrace_scope && {UNSHARE} sh -c 'mount -t tmpfs t /dev/shm && cd /dev/shm \
                 && mkdir u w && mount -t overlay o -o \"lowerdir=$OLDPWD/..,upperdir=u,workdir=w,userxattr\" /dev/shm'"
            ),
            Self::Ipv6 => "[ -e /proc/sys/net/ipv6 ]",
            Self::Strace => "strace -o /dev/null true",
            Self::Programs32 => {
                "out=$(mktemp); trap 'rm -f $out' EXIT; echo '.globl _start; _start: mov $1, %eax; mov $0, %ebx; int $0x80' \
                 | cc -m32 -nostdlib -static -x assembler -o $out - && $out"
            }
            Self::Browser => {
                "{ command -v chromium-headless-shell || command -v chromium; } \
                 && node -e 'process.exit(+(parseInt(process.versions.node) < 26))' \
                 && cd tests/browser/node_modules && ls -d playwright-core axe-core mermaid"
            }
            Self::Automerge => "[ -d ~/.temblor/automerge/node_modules ] || [ -d /opt/temblor-automerge/node_modules ]",
            Self::MongoDb => {
                "PATH=~/.temblor/mongodb/bin:/opt/temblor-mongodb/bin:$PATH; command -v mongod && python3 -c 'import pymongo'"
            }
        };
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", script]).env("PATH", &*PATH).current_dir(env!("CARGO_MANIFEST_DIR"));
        shell.output().expect("there is a shell").status.success()
    }

    /// The command that provides it, if there is one.
    pub(crate) fn remedy(self) -> String {
        let apt = |package: &str| format!("sudo apt-get install {package}");
        match self {
            Self::Module(name) | Self::Program(name @ ("check-jsonschema" | "kubernetes-validate")) => {
                format!("pip install {name}")
            }
            Self::Program("mdbook") => "cargo install --locked mdbook".to_owned(),
            Self::Program(name) => {
                apt(PACKAGES.iter().find(|(program, _)| *program == name).map_or(name, |(_, package)| package))
            }
            Self::Driver(name) => apt(&format!("python3-{name}")),
            Self::Root => "run the tests as root".to_owned(),
            Self::Namespaces | Self::OrdinaryNamespaces | Self::Machines => {
                "`cargo run -- doctor` names the setting that forbids them".to_owned()
            }
            Self::Fuse => "sudo modprobe fuse && sudo chmod 666 /dev/fuse".to_owned(),
            Self::Clocks | Self::Launchers | Self::Landlock | Self::Ipv6 => "use a kernel that allows it".to_owned(),
            Self::Strace => apt("strace"),
            Self::Programs32 => apt("gcc"),
            Self::Browser => {
                apt("chromium-headless-shell && npm install --no-package-lock --prefix harness/tests/browser")
            }
            Self::Automerge => "npm install --prefix ~/.temblor/automerge @automerge/automerge@3".to_owned(),
            Self::MongoDb => "micromamba create -y -p ~/.temblor/mongodb -c conda-forge mongodb=8.3 pymongo".to_owned(),
        }
    }
}

impl Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Program(name) => name,
            Self::Module(name) | Self::Driver(name) => return write!(f, "the Python module {name}"),
            Self::Root => "root with all capabilities",
            Self::Namespaces => "user namespaces",
            Self::OrdinaryNamespaces => "user namespaces for ordinary users",
            Self::Machines => "user and network namespaces",
            Self::Fuse => "/dev/fuse",
            Self::Launchers => "ptrace, and overlayfs in a user namespace",
            Self::Clocks => "seccomp notifications and ptrace on x86-64",
            Self::Landlock => "Landlock of Linux 6.12 in a user namespace",
            Self::Ipv6 => "IPv6",
            Self::Strace => "strace",
            Self::Programs32 => "32-bit x86 programs",
            Self::Browser => "Chromium, Node.js 26 or later, and the test packages",
            Self::MongoDb => "MongoDB",
            Self::Automerge => "Automerge",
        })
    }
}

/// Whether Landlock has version 6 of its interface.
#[allow(unsafe_code, reason = "nix has no Landlock")]
fn can_scope_signals() -> bool {
    const VERSION: libc::c_ulong = 1;
    // SAFETY: with this flag the call reads no memory, and creates nothing.
    unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, std::ptr::null::<u8>(), 0_usize, VERSION) >= 6 }
}
