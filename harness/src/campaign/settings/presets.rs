//! The built-in campaigns.

/// A built-in campaign.
#[derive(Clone, Copy, Debug)]
pub struct Preset {
    /// The preset's name on the command line.
    pub name: &'static str,
    /// What the preset is for.
    pub what: &'static str,
    /// The text of the preset's campaign file.
    pub text: &'static str,
}

/// All built-in campaigns.
pub const PRESETS: &[Preset] = &[
    Preset {
        name: "demo",
        what: "two minutes: every algorithm under every fault class, and a planted bug in each",
        text: include_str!("presets/demo.toml"),
    },
    Preset {
        name: "smoke",
        what: "a minute: checks that everything works here, real processes included",
        text: include_str!("presets/smoke.toml"),
    },
    Preset {
        name: "nightly",
        what: "half an hour: every algorithm under every fault class, in all three executors",
        text: include_str!("presets/nightly.toml"),
    },
    Preset {
        name: "soak",
        what: "eight hours, or the time of --for: long runs with every fault that each algorithm tolerates",
        text: include_str!("presets/soak.toml"),
    },
    Preset {
        name: "systems",
        what: "fifteen minutes: every installed real system, under partitions, crashes and pauses",
        text: include_str!("presets/systems.toml"),
    },
];

/// The preset with this name.
pub fn find(name: &str) -> Option<&'static Preset> {
    PRESETS.iter().find(|preset| preset.name == name)
}
