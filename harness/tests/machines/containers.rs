//! The advice for containers, with `setpriv` in its place. That covers capabilities, but neither seccomp nor AppArmor.

use std::process::Command;

use super::engines::recipe;
use crate::command::Temblor;

/// The capabilities of root in a container of CRI-O without options. Docker and Podman grant more.
const DEFAULT: &str = "-all,+chown,+dac_override,+fowner,+fsetid,+kill,+net_bind_service,+setgid,+setpcap,+setuid";

pub(super) fn advice_is_enough() {
    let temblor = Temblor::new();
    let run = |added: &[&str]| {
        let set = [&[DEFAULT], added].concat().join(",+").to_lowercase();
        let mut command = Command::new("setpriv");
        command.args(["--inh-caps", "-all", "--bounding-set", &set]).arg(temblor.program());
        command.args("run toy --nemesis none --time-limit 1s --seed 1".split(' '));
        let output = command.current_dir(temblor.folder()).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (refused, said) = run(&[]);
    let advice: Vec<&str> = said.split_whitespace().skip_while(|word| *word != "docker").collect();
    assert!(advice.contains(&"apparmor=unconfined"), "{said}");
    assert!(std::fs::read_to_string(recipe("CI.md")).unwrap().contains(&advice.join(" ")), "CI.md lacks: {said}");
    let added: Vec<&str> = advice.windows(2).filter(|pair| pair[0] == "--cap-add").map(|pair| pair[1]).collect();
    for left_out in &added {
        let (code, said) = run(&Vec::from_iter(added.iter().copied().filter(|other| other != left_out)));
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        assert!(code == refused && said.contains(&format!("root is missing {left_out} here")), "{left_out}: {said}");
    }
    let (code, said) = temblor.unless_delayed(|| run(&added), |(code, _)| *code != Some(3));
    assert!(code == Some(0) && !said.contains("docker"), "{said}");
}
