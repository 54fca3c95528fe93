//! The arguments of the commands. Each file is named after its main command, or after the flags that commands share.
//!
//! A flag is a field of its command's struct, and a subcommand is a variant of [`Verb`].

mod campaign;
mod check;
mod demo;
mod examples;
mod explore;
mod foreign_histories;
pub(super) mod headings;
mod lectures;
mod list;
mod log_files;
mod new;
mod replay;
mod report;
mod run;
pub(super) mod run_path;
mod search;
mod test;
mod up;
mod verb;

pub(crate) use campaign::{CampaignArgs, MergeArgs, PruneArgs, RegressionsArgs, RegressionsVerb};
pub(crate) use check::{CheckArgs, DiffArgs, ExplainArgs};
pub(crate) use demo::DemoArgs;
pub(crate) use explore::ExploreArgs;
pub(crate) use foreign_histories::ForeignArgs;
pub(crate) use lectures::LecturesArgs;
pub(crate) use list::{CompletionsArgs, DoctorArgs, ListArgs, ListWhat, ManArgs, SchemaArgs, SchemaWhat};
pub(crate) use new::{
    AdapterLanguage, Language, MachineArgs, NewArgs, NewNodeArgs, NewSystemArgs, NewWhat, NodeKind, Protocol,
};
pub(crate) use replay::{ReplayArgs, ShrinkArgs};
pub(crate) use report::{ExportArgs, ExportFormat, ReportArgs, ServeArgs};
pub(crate) use run::{PlanArgs, ProgramArgs, RunArgs};
pub(crate) use search::SearchArgs;
pub(crate) use test::{Distribution, TestArgs};
pub(crate) use up::{CtlArgs, UpArgs};
pub(crate) use verb::{Cli, Verb};
