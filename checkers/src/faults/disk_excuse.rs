//! Decides for how long a fault of its disk lets a node stop or crash. The checker and the conductor both follow this
//! rule.
//!
//! ```text
//! Healthy --a call fails--> Failed --a start after the last error has ended--> Restarted --it serves--> Served
//! Served --its files are intact--> Healthy
//! ```
//!
//! A process that got an error may be in any state. A new process only inherits the files, so it has no excuse if they
//! are intact.

/// The op with which a disk reports that its failed calls have left no file incomplete.
pub const FILES_INTACT: &str = "files-intact";

/// What the faults of one node's disk still excuse.
#[derive(Clone, Debug, Default)]
pub struct DiskExcuse {
    stage: Stage,
    files: Files,
    /// The ids of the faults that have made a call fail, and are still in force.
    errors: Vec<u64>,
    /// Whether clients send requests to the node. If they don't, it serves as soon as it is ready.
    has_clients: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Healthy,
    Failed,
    Restarted,
    Served,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Files {
    #[default]
    Intact,
    /// A call that changes files has failed, and the disk has not reported them intact since.
    MaybeIncomplete,
    Damaged,
}

/// An event that brings the end of a [`DiskExcuse`] closer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStep {
    /// The fault with this id has ended.
    FaultEnded(u64),
    /// The node has started, or its only daemon has.
    Started,
    /// The node has become ready after a restart.
    Ready,
    /// A request to the node has succeeded.
    RequestSucceeded,
    /// A request to the node was refused, or got no reply.
    RequestFailed,
    /// The disk has reported [`FILES_INTACT`].
    FilesIntact,
}

impl DiskExcuse {
    /// Records that the fault with this id and name has made a call fail, or has damaged a file.
    pub fn begin(&mut self, id: u64, name: &str) {
        let files = match name {
            "read-error" => Files::Intact,
            "disk-full" | "fsync-error" => Files::MaybeIncomplete,
            _ => Files::Damaged,
        };
        self.files = self.files.max(files);
        self.stage = Stage::Failed;

        if self.files != Files::Damaged && !self.errors.contains(&id) {
            self.errors.push(id);
        }
    }

    /// Records a step, and returns whether it has ended the excuse.
    pub fn advance(&mut self, step: RecoveryStep) -> bool {
        self.has_clients |= matches!(step, RecoveryStep::RequestSucceeded | RecoveryStep::RequestFailed);
        match (step, self.stage) {
            (RecoveryStep::FaultEnded(id), _) => self.errors.retain(|error| *error != id),
            (RecoveryStep::FilesIntact, _) if self.files == Files::MaybeIncomplete => self.files = Files::Intact,
            (RecoveryStep::Started, Stage::Failed | Stage::Served) if self.errors.is_empty() => {
                self.stage = Stage::Restarted;
            }
            (RecoveryStep::Ready, Stage::Restarted) if !self.has_clients => self.stage = Stage::Served,
            (RecoveryStep::RequestSucceeded, Stage::Restarted) => self.stage = Stage::Served,
            _ => {}
        }

        let has_ended = self.stage == Stage::Served && self.files == Files::Intact;
        if has_ended {
            self.stage = Stage::Healthy;
        }
        has_ended
    }

    /// Whether a fault other than an I/O error has hit the node, so that its files may hold anything.
    pub fn has_damaged_files(&self) -> bool {
        self.files == Files::Damaged
    }
}
