//! The terminal: whether it can show lines and colours.

use super::Diagnosis;
use crate::host::terminal::is_watched;
use crate::report::diagram::text::{Charset, Colours};

/// How `explain` will draw here.
pub(super) fn terminal() -> Diagnosis {
    diagnose(|name| std::env::var(name).ok(), is_watched())
}

fn diagnose(variable: impl Fn(&str) -> Option<String>, is_terminal: bool) -> Diagnosis {
    if Charset::of_locale(&variable) == Charset::Ascii {
        let found = "the locale is not UTF-8, so diagrams use ASCII";
        return Diagnosis::limited("terminal", found).enabled_by("export LC_ALL=C.UTF-8");
    }
    if !Colours::are_welcome(&variable) {
        let dumb = variable("TERM").as_deref() == Some("dumb");
        let enable = if dumb { "export TERM=xterm-256color" } else { "unset NO_COLOR" };
        return Diagnosis::limited("terminal", "Unicode, without colours").enabled_by(enable);
    }
    let colours = if is_terminal { "and colours" } else { "; colours when stdout is a terminal" };
    Diagnosis::ok("terminal", format!("Unicode {colours}").replace(" ;", ";"))
}

#[cfg(test)]
mod tests {
    use super::diagnose;
    use crate::cli::doctor::Diagnosis;

    fn with(variables: &[(&str, &str)], is_terminal: bool) -> Diagnosis {
        let value = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, v)| (*v).to_owned());
        diagnose(value, is_terminal)
    }

    #[test]
    fn what_is_in_the_way_is_named() {
        let utf8 = ("LANG", "en_GB.UTF-8");
        for (variables, enable) in [
            (vec![], Some("export LC_ALL=C.UTF-8")),
            (vec![utf8, ("NO_COLOR", "1")], Some("unset NO_COLOR")),
            (vec![utf8, ("TERM", "dumb")], Some("export TERM=xterm-256color")),
            (vec![utf8], None),
        ] {
            assert_eq!(with(&variables, true).enable.as_deref(), enable, "{variables:?}");
        }
        assert_eq!(with(&[utf8], true).found, "Unicode and colours");
        assert_eq!(with(&[utf8], false).found, "Unicode; colours when stdout is a terminal");
    }
}
