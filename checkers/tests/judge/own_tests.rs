//! Random executions of tests and assertions, compared with their twins.

use proptest::prelude::*;
use proptest::sample::select;
use temblor_checkers::options::Options;

use crate::judge::random::find;
use crate::judge::script::{header, judge, ops};
use crate::judge::twin::own_tests::TWINS;

fn lines() -> impl Strategy<Value = String> {
    let execution = (select(&["a", "b"][..]), any::<bool>(), select(&["ok", "ok", "fail", "info"][..]));
    let execution = execution.prop_map(|(name, judges, end)| {
        let value = format!(r#"test n1 {{"name":"{name}","when":"during","judges":{judges},"status":"code 1"}}"#);
        format!("c1 invoke {value}\nc1 {end} {value}")
    });
    let assertion = (select(&["always", "sometimes", "reachable", "unreachable"][..]), any::<bool>());
    let assertion = assertion
        .prop_map(|(kind, holds)| format!(r#"n2 asserts {{"kind":"{kind}","condition":{holds},"message":"m"}}"#));
    prop_oneof![6 => execution, 2 => assertion, 1 => Just("nemesis kills n2 #1".to_owned())]
}

proptest! {
    #[test]
    fn both_checkers_agree_with_their_twins(lines in prop::collection::vec(lines(), 0..12)) {
        let ops = ops(&format!("{}\nnemesis ok heal\nnemesis ok drained", lines.join("\n")));
        let verdict = judge(Some(&header(2, &TWINS.map(|(name, _)| name))), &ops, &Options::default());
        for (name, twin) in TWINS {
            prop_assert_eq!(find(&verdict, name).violations, twin(&ops), "{}", name);
        }
    }
}
