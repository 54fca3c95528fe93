//! The arguments that say how to read log files.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use temblor_checkers::messaging::{Redelivery, Subscriptions, Wildcards};
use temblor_checkers::options::Options;

use crate::config::durations::parse_us;
use crate::host::exit::usage;
use crate::store::event_logs::files::{Cut, Settings, are_of_course};
use crate::store::event_logs::texts::PatternKey;
use crate::store::history::History;
use crate::systems::daemons::RealSystem;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Log files", about = None, long_about = None)]
pub(crate) struct LogArgs {
    /// Treat the paths as log files, or a directory of log files. This is automatic if a file
    /// starts with a line like `b 7` or `d 2 7`
    #[arg(long)]
    logs: bool,
    /// The part of a log line that marks an event, such as 'leader=won term <term>' or
    /// 'deliver=applied <id> at <pos>' (repeatable). If nodes share a file, add one like
    /// 'node=<node> |'. 'run=PATTERN' separates test runs
    #[arg(long, value_name = "EVENT=PATTERN", value_parser = text)]
    text: Vec<(PatternKey, String)>,
    /// Use the log patterns and promises from this description
    #[arg(long, value_name = "SYSTEM")]
    texts_from: Option<String>,
    /// Nodes that only send, and so owe no deliveries
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    publishers: Vec<String>,
    /// The only groups of messages that a node receives, such as 'n2=orders,audit/*' (repeatable)
    #[arg(long, value_name = "NODE=GROUPS", value_parser = subscriber)]
    subscribes: Vec<(String, Vec<String>)>,
    /// With from-now, a node may miss messages between its sessions, but none within one
    #[arg(long, value_name = "WHEN", value_parser = ["from-start", "from-now"])]
    subscriptions: Option<String>,
    /// With in-order, the messages that a restarted node gets again must be in order too
    #[arg(long, value_name = "ORDER", value_parser = ["any-order", "in-order"])]
    redelivery: Option<String>,
    /// How to read the filters in --subscribes, --route and session lines [default: a final *
    /// matches any text]
    #[arg(long, value_name = "DIALECT", value_parser = ["prefix", "mqtt", "nats", "amqp"])]
    wildcards: Option<String>,
    /// Other groups in which the messages of a group may arrive, such as 'orders=audit' (repeatable)
    #[arg(long, value_name = "GROUP=GROUPS", value_parser = route)]
    route: Vec<(String, Vec<String>)>,
    /// Nodes that share their messages, and so count as one receiver (repeatable)
    #[arg(long, value_name = "NODES")]
    consumer_group: Vec<String>,
    /// A restart forgets everything, so only the deliveries of nodes that stayed up have to reach the others
    #[arg(long)]
    restart_forgets: bool,
    /// Nodes that crashed, whose logs may be missing their last lines
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    crashed: Vec<String>,
    /// Logs that lack lines: NODE:start, NODE:end, NODE:LINE for a hole after that line, or NODE if
    /// you don't know where. NODE can be `all`
    #[arg(long, value_name = "CUTS", value_delimiter = ',')]
    cut: Vec<Cut>,
    /// Assume that the logs are whole, even if they are empty or seem to begin late
    #[arg(long)]
    whole: bool,
    /// Assume that the system had time to settle, and check liveness too
    #[arg(long)]
    settled: bool,
    /// Use the timestamps of the lines. The clocks that wrote them differ by at most this, such as 100ms
    #[arg(long, value_name = "DURATION", value_parser = parse_us)]
    clock_skew: Option<u64>,
}

impl LogArgs {
    /// Whether these paths are the logs of one run.
    pub(crate) fn are_meant(&self, paths: &[PathBuf]) -> bool {
        let Self {
            logs,
            text,
            texts_from,
            publishers,
            subscribes,
            subscriptions,
            redelivery,
            wildcards,
            route,
            consumer_group,
            restart_forgets,
            crashed,
            cut,
            whole,
            settled,
            clock_skew,
        } = self;
        let is_described = !publishers.is_empty() || !crashed.is_empty() || !cut.is_empty() || *whole || *settled;
        let is_described = is_described || clock_skew.is_some();
        let has_rules = !subscribes.is_empty() || subscriptions.is_some() || redelivery.is_some();
        let has_rules =
            has_rules || wildcards.is_some() || !route.is_empty() || !consumer_group.is_empty() || *restart_forgets;
        *logs || has_rules || !text.is_empty() || texts_from.is_some() || is_described || are_of_course(paths)
    }

    /// The flags with which another command reads the same logs.
    pub(crate) fn words(&self) -> Vec<String> {
        let Self {
            logs,
            text,
            texts_from,
            publishers,
            subscribes,
            subscriptions,
            redelivery,
            wildcards,
            route,
            consumer_group,
            restart_forgets,
            crashed,
            cut,
            whole,
            settled,
            clock_skew,
        } = self;
        let mut words = Vec::new();
        for (key, pattern) in text {
            words.extend(["--text".to_owned(), format!("{}={pattern}", key.name())]);
        }
        words.extend(texts_from.iter().map(|system| format!("--texts-from={system}")));
        words.extend(publishers.iter().map(|node| format!("--publishers={node}")));
        words.extend(subscribes.iter().map(|(node, groups)| format!("--subscribes={node}={}", groups.join(","))));
        words.extend(subscriptions.iter().map(|when| format!("--subscriptions={when}")));
        words.extend(redelivery.iter().map(|order| format!("--redelivery={order}")));
        words.extend(wildcards.iter().map(|dialect| format!("--wildcards={dialect}")));
        words.extend(route.iter().map(|(from, to)| format!("--route={from}={}", to.join(","))));
        words.extend(consumer_group.iter().map(|nodes| format!("--consumer-group={nodes}")));
        words.extend(restart_forgets.then(|| "--restart-forgets".to_owned()));
        words.extend(crashed.iter().map(|node| format!("--crashed={node}")));
        words.extend(cut.iter().map(|cut| format!("--cut={cut}")));
        words.extend(whole.then(|| "--whole".to_owned()));
        words.extend(logs.then(|| "--logs".to_owned()));
        words.extend(settled.then(|| "--settled".to_owned()));
        words.extend(clock_skew.map(|us| format!("--clock-skew={us}us")));
        words
    }

    pub(crate) fn open(&self, paths: &[PathBuf], options: &Options) -> Result<History> {
        let mut settings = Settings {
            texts: self.text.clone(),
            publishers: self.publishers.clone(),
            subscribes: self.subscribes.clone(),
            subscriptions: serde_json::from_value::<Option<Subscriptions>>(self.subscriptions.clone().into())?,
            redelivery: serde_json::from_value::<Option<Redelivery>>(self.redelivery.clone().into())?,
            wildcards: serde_json::from_value::<Option<Wildcards>>(self.wildcards.clone().into())?,
            routes: self.route.clone(),
            consumer_groups: self.consumer_group.iter().map(|nodes| listed(nodes)).collect(),
            restart_forgets: self.restart_forgets,
            crashed: self.crashed.clone(),
            cuts: self.cut.clone(),
            are_whole: self.whole,
            is_settled: self.settled,
            clock_skew_us: self.clock_skew,
            options: options.clone(),
            ..Settings::default()
        };
        if let Some(name) = &self.texts_from {
            let real = RealSystem::find(name, None)?.filter(|real| !real.description.texts().is_empty());
            let description = real
                .ok_or_else(|| usage(format!("{name} is not a description that defines log patterns")))?
                .description;
            settings.texts.extend(description.texts().into_iter().map(|(key, text)| (key, text.to_owned())));
            settings.promises = description.promises_of_logs().map(str::to_owned).collect();
            settings.options.fifo_gaps = settings.options.fifo_gaps.or(description.gaps);
            settings.roles = Some(Box::new(description));
        }
        History::of_logs(paths, &settings)
    }
}

fn subscriber(argument: &str) -> Result<(String, Vec<String>), String> {
    with_groups(argument)
        .ok_or_else(|| "write NODE=GROUP,GROUP; for a node that receives nothing, use --publishers".to_owned())
}

fn route(argument: &str) -> Result<(String, Vec<String>), String> {
    with_groups(argument).ok_or_else(|| "write GROUP=GROUP,GROUP, from the group that a message is sent in".to_owned())
}

/// Splits `NAME=GROUP,GROUP`.
fn with_groups(argument: &str) -> Option<(String, Vec<String>)> {
    let (name, groups) = argument.split_once('=').filter(|(name, groups)| !name.is_empty() && !groups.is_empty())?;
    Some((name.to_owned(), listed(groups)))
}

fn listed(names: &str) -> Vec<String> {
    names.split(',').map(|name| name.trim().to_owned()).collect()
}

fn text(argument: &str) -> Result<(PatternKey, String), String> {
    let (name, text) = argument.split_once('=').unwrap_or_default();
    let keys = || PatternKey::ALL.into_iter().chain(PatternKey::OF_FILES);
    match keys().find(|key| key.name() == name) {
        Some(key) if !text.is_empty() => Ok((key, key.with_owner(text))),
        _ => Err(format!(
            "write EVENT=PATTERN; the events are {}",
            keys().map(PatternKey::name).collect::<Vec<_>>().join(", ")
        )),
    }
}
