//! Rules that select system calls, and their translation to classic BPF. See seccomp(2).

use std::io;
use std::mem::offset_of;

use nix::libc::{self, seccomp_data, sock_filter};

/// `AUDIT_ARCH_*` of linux/audit.h for this processor's programs of 64 and of 32 bits.
const ARCHITECTURES: Option<[u32; 2]> = if cfg!(target_arch = "x86_64") {
    Some([0xc000_003e, 0x4000_0003])
} else if cfg!(all(target_arch = "aarch64", target_endian = "little")) {
    Some([0xc000_00b7, 0x4000_0028])
} else {
    None
};

/// The kind of a program. Each has its own numbers for system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Abi {
    /// 64 bits, like temblor.
    Native,
    /// 32 bits.
    Compat,
}

impl Abi {
    pub(super) fn of(architecture: u32) -> Option<Self> {
        [Self::Native, Self::Compat].into_iter().find(|abi| abi.architecture() == Some(architecture))
    }

    fn architecture(self) -> Option<u32> {
        ARCHITECTURES.map(|both| both[self as usize])
    }
}

/// Selects system calls, and gives them an action. The first rule that matches decides, and a call without one goes to
/// the kernel.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    abi: Abi,
    /// The rule matches if all of these hold. The first compares the call's number.
    comparisons: Vec<Comparison>,
    action: u32,
}

/// Compares some bits of a word of `seccomp_data`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Comparison {
    offset: usize,
    mask: u32,
    value: u32,
    is_equal: bool,
}

impl Comparison {
    fn equal(offset: usize, value: u32) -> Self {
        Self { offset, mask: u32::MAX, value, is_equal: true }
    }
}

impl Rule {
    /// Sends the call with this number to the listener.
    pub(crate) fn hold(abi: Abi, number: i64) -> Self {
        let comparisons = vec![Comparison::equal(offset_of!(seccomp_data, nr), number as u32)];
        Self { abi, comparisons, action: libc::SECCOMP_RET_USER_NOTIF }
    }

    /// Lets the call with this number succeed without any effect.
    pub(crate) fn ignore(abi: Abi, number: i64) -> Self {
        Self { action: libc::SECCOMP_RET_ERRNO, ..Self::hold(abi, number) }
    }

    /// Stops the caller for its tracer.
    pub(crate) fn trace(abi: Abi, number: i64) -> Self {
        Self { action: libc::SECCOMP_RET_TRACE, ..Self::hold(abi, number) }
    }

    /// Restricts the rule to calls in which the bits of this mask have this value in the lower half of an argument.
    pub(crate) fn with_argument(self, position: usize, mask: u32, value: u32) -> Self {
        self.with(Comparison { mask, ..Comparison::equal(argument(position), value) })
    }

    /// Restricts the rule to calls in which an argument is not null. That takes one rule for each half of the argument.
    pub(crate) fn with_pointer(self, position: usize) -> [Self; 2] {
        [0, 4].map(|half| {
            self.clone().with(Comparison { is_equal: false, ..Comparison::equal(argument(position) + half, 0) })
        })
    }

    /// Exempts from `rules` the calls that the code in one page of 4 KiB makes.
    pub(crate) fn except_from_page(rules: Vec<Self>, page: u64) -> Vec<Self> {
        let address = offset_of!(seccomp_data, instruction_pointer);
        let lower = Comparison { mask: !0xfff, ..Comparison::equal(address, page as u32) };
        let upper = Comparison::equal(address + 4, (page >> 32) as u32);
        let mut calls: Vec<(Abi, Comparison)> = rules.iter().map(|rule| (rule.abi, rule.comparisons[0])).collect();
        calls.dedup();
        let exception =
            |(abi, number)| Self { abi, comparisons: vec![number, lower, upper], action: libc::SECCOMP_RET_ALLOW };
        calls.into_iter().map(exception).chain(rules).collect()
    }

    fn with(mut self, comparison: Comparison) -> Self {
        self.comparisons.push(comparison);
        self
    }
}

/// The offset of an argument's lower half.
fn argument(position: usize) -> usize {
    offset_of!(seccomp_data, args) + 8 * position
}

/// Compiles rules to a filter. It looks at arguments only after the number has matched, so the kernel can skip it for
/// all other calls.
pub(super) fn compile(rules: &[Rule]) -> io::Result<Vec<sock_filter>> {
    let instruction = |code: u32, k: u32| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let mut code = Vec::new();
    for rule in rules {
        let architecture = rule.abi.architecture().ok_or_else(|| io::Error::other("it needs x86-64 or arm64"))?;
        let first = Comparison::equal(offset_of!(seccomp_data, arch), architecture);
        let comparisons: Vec<Comparison> = [first].into_iter().chain(rule.comparisons.iter().copied()).collect();
        for (at, comparison) in comparisons.iter().enumerate() {
            // Three instructions for each later comparison, and one for the action.
            let to_next_rule = (3 * (comparisons.len() - at - 1) + 1) as u8;
            let (jt, jf) = if comparison.is_equal { (0, to_next_rule) } else { (to_next_rule, 0) };
            code.extend([
                instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, comparison.offset as u32),
                instruction(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, comparison.mask),
                sock_filter { jt, jf, ..instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, comparison.value) },
            ]);
        }
        code.push(instruction(libc::BPF_RET | libc::BPF_K, rule.action));
    }
    code.push(instruction(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW));
    Ok(code)
}
