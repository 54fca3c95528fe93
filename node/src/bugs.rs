//! Planted bugs: deviations of one line each, to test temblor itself.
//!
//! Each names the property that it must violate and the faults that it needs. Each has a demonstration plan in
//! workloads/demonstrations, which fails with the bug and passes without it.

/// The bugs that are planted in one build: none, one, or two, to test whether failures with two causes are kept apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlantedBugs([Option<Bug>; 2]);

impl PlantedBugs {
    /// The most that one build has.
    pub const MOST: usize = 2;

    /// The bugs of these names, with commas between them; `None` if there is no such bug, or there are too many.
    pub fn named(names: &str) -> Option<Self> {
        let mut planted = Self::default();
        for (at, name) in names.split(',').enumerate() {
            *planted.0.get_mut(at)? = Some(find(name)?.bug);
        }
        Some(planted)
    }

    /// Whether this is one of them.
    pub fn has(self, bug: Bug) -> bool {
        self.0.contains(&Some(bug))
    }
}

impl From<Option<Bug>> for PlantedBugs {
    fn from(bug: Option<Bug>) -> Self {
        Self([bug, None])
    }
}

/// One line of the table.
#[derive(Clone, Copy, Debug)]
pub struct BugEntry {
    /// The bug.
    pub bug: Bug,
    /// Its name on the command line.
    pub name: &'static str,
    /// Its algorithm.
    pub algorithm: &'static str,
    /// The property that it violates.
    pub property: &'static str,
    /// The mistake, in one line.
    pub what: &'static str,
    /// The fault classes that it needs; none if it shows without faults.
    pub needs: Option<&'static str>,
}

/// The entry with this name.
pub fn find(name: &str) -> Option<&'static BugEntry> {
    BUGS.iter().find(|entry| entry.name == name)
}

/// Turns the table below into [`Bug`] and [`BUGS`].
macro_rules! bugs {
    ($($algorithm:literal {
        $(#[doc = $what:literal] $bug:ident = $name:literal breaks $property:literal $(under $needs:literal)?,)*
    })*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $($(#[doc = $what] $bug,)*)*
        }

        /// Every planted bug.
        pub const BUGS: &[BugEntry] = &[$($(BugEntry {
            bug: Bug::$bug,
            name: $name,
            algorithm: $algorithm,
            property: $property,
            what: $what.trim_ascii(),
            // The one that is given, or none.
            needs: [$(Some($needs),)? None][0],
        },)*)*];
    };
}

// Each algorithm with its bugs: the mistake, its name, the property that it violates, and the fault classes that it needs.
bugs! {
    "best-effort" {
        /// every third message goes out with a wrong number
        WrongNumber = "wrong-number" breaks "no-creation",
    }
    "retransmit" {
        /// every third request is acknowledged, but ignored
        AcknowledgedAndIgnored = "acknowledged-and-ignored" breaks "validity",
        /// a retransmitted message is delivered again
        NoDeduplication = "no-deduplication" breaks "no-duplication" under "partition",
        /// a lost message is resent only twice
        RetryGivesUp = "retry-gives-up" breaks "agreement" under "partition",
        /// a retransmission contains a different message
        RetryChangesMessage = "retry-changes-message" breaks "no-creation" under "partition",
        /// the node panics at the second acknowledgement of a message
        DiesOfSecondAck = "dies-of-second-ack" breaks "survives" under "pause",
    }
    "eager" {
        /// a node delivers a new message without relaying it
        ForgetsRelay = "forgets-relay" breaks "agreement" under "kill,partition",
        /// a node relays messages only to the next node
        RelaysToNext = "relays-to-next" breaks "agreement" under "kill,partition",
        /// a node delivers every relayed copy
        DeliversEveryCopy = "delivers-every-copy" breaks "no-duplication",
        /// a sender does not deliver its own message
        ForgetsItself = "forgets-itself" breaks "validity",
    }
    "fifo" {
        /// a node ignores the numbers and delivers each message on arrival
        IgnoresNumbers = "ignores-numbers" breaks "fifo-order" under "partition",
        /// a node skips a missing message once it holds back two others
        SkipsGap = "skips-gap" breaks "fifo-order" under "partition",
        /// a node delivers held-back messages newest first
        ReleasesNewestFirst = "releases-newest-first" breaks "fifo-order" under "partition",
    }
    "eager-uniform" {
        /// a node counts itself twice towards the majority
        CountsItselfTwice = "counts-itself-twice" breaks "uniform-agreement" under "kill,partition",
        /// a node delivers each message as soon as it first receives it
        DeliversWithoutMajority = "delivers-without-majority" breaks "uniform-agreement" under "kill,partition",
    }
    "gossip" {
        /// a node treats every copy from the original sender as new
        ForgetsTheSender = "forgets-the-sender" breaks "no-duplication" under "partition",
        /// a node forwards each message to one node too few
        SpreadsToFewer = "spreads-to-fewer" breaks "agreement",
    }
    "causal" {
        /// a dependency counts as met once it is received
        ReceivedNotDelivered = "received-not-delivered" breaks "causal-order" under "partition",
        /// a message does not depend on the sender's own earlier messages
        OwnEntryMissing = "own-entry-missing" breaks "fifo-order" under "partition",
        /// a node tolerates one missing dependency per sender
        OffByOne = "off-by-one" breaks "causal-order" under "partition",
        /// a message carries the dependencies of the previous broadcast
        FrontierTooLate = "frontier-too-late" breaks "causal-order" under "partition",
    }
    "total-sequencer" {
        /// the leader gives every third message two numbers
        OrdersTwice = "orders-twice" breaks "no-duplication",
        /// the leader gives every fourth message the number of the previous one
        OneNumberForTwo = "one-number-for-two" breaks "validity",
        /// the second node claims to lead too
        SecondLeader = "second-leader" breaks "one-leader-per-term",
        /// a sender delivers its own message before it has a number
        DeliversOwnAtOnce = "delivers-own-at-once" breaks "total-order" under "partition",
        /// a follower ignores the numbers and delivers each message on arrival
        FollowerIgnoresNumbers = "follower-ignores-numbers" breaks "total-order" under "partition",
        /// once a node holds back three messages, it delivers them and skips the missing one
        LeaksAfterGap = "leaks-after-gap" breaks "gap-free-order" under "partition",
        /// when the leader falls silent, a follower delivers held-back messages newest first
        ReordersAfterSilence = "reorders-after-silence" breaks "total-order" under "partition",
        /// after the leader's third silence, followers ignore the numbers
        WrongAtThirdSilence = "wrong-at-third-silence" breaks "total-order" under "partition",
    }
    "total-lamport" {
        /// a node does not advance its clock when it receives a message
        ClockNotAdvanced = "clock-not-advanced" breaks "validity",
        /// if two messages have the same timestamp, a node delivers them in order of arrival
        TiesByArrival = "ties-by-arrival" breaks "total-order" under "partition",
        /// a node acknowledges a message only to its sender
        StampsToSenderOnly = "stamps-to-sender-only" breaks "agreement",
        /// nodes don't wait for timestamps from the last node
        WaitsForAllButOne = "waits-for-all-but-one" breaks "total-order" under "partition",
        /// a node delivers each message on arrival
        DeliversWithoutWaiting = "delivers-without-waiting" breaks "total-order" under "partition",
    }
    "fifo-total" {
        /// links ignore the numbers and deliver each message on arrival
        LinkForgetsOrder = "link-forgets-order" breaks "fifo-order" under "partition",
    }
    "election" {
        /// a node votes for every candidate
        ElectsTwice = "elects-twice" breaks "one-vote-per-term",
        /// a node does not store its term and vote
        ElectionForgets = "election-forgets" breaks "rising-terms" under "kill",
        /// a restarted node waits for a leader forever
        WaitsForLeader = "waits-for-leader" breaks "eventual-leadership" under "kill",
    }
    "raft" {
        /// a node votes for every up-to-date candidate of a term
        VotesTwice = "votes-twice" breaks "one-vote-per-term",
        /// a node stores its term, but not its vote
        ForgetsVote = "forgets-vote" breaks "one-vote-per-term" under "kill",
        /// a node acknowledges entries before it syncs them
        AcknowledgesUnsynced = "acknowledges-unsynced" breaks "leader-completeness" under "disk",
        /// a node votes for a candidate whose log is behind
        ElectsAnyLog = "elects-any-log" breaks "leader-completeness" under "partition",
        /// a follower keeps entries that contradict the leader's log
        KeepsConflict = "keeps-conflict" breaks "log-matching" under "partition",
        /// an old append message removes newer entries from the log
        TruncatesMatching = "truncates-matching" breaks "commit-order",
        /// half of the nodes count as a quorum
        QuorumOfHalf = "quorum-of-half" breaks "one-leader-per-term" under "partition",
        /// a leader delivers before a majority has stored the entry
        CommitsAlone = "commits-alone" breaks "leader-completeness" under "partition",
        /// a follower commits entries beyond the last one that the leader sent
        CommitsUnsent = "commits-unsent" breaks "state-machine-safety" under "partition",
        /// a leader commits entries of earlier terms by counting replicas
        CountsEarlierTerms = "counts-earlier-terms" breaks "leader-completeness" under "partition",
        /// a snapshot does not record which messages were delivered
        SnapshotForgetsNumbers = "snapshot-forgets-numbers" breaks "gap-free-order" under "kill",
    }
    "viewstamped" {
        /// a replica acknowledges operations after a gap in its log
        AcknowledgesGap = "acknowledges-gap" breaks "leader-completeness" under "link",
        /// a new primary counts one replica's log twice
        CountsViewChangeTwice = "counts-view-change-twice" breaks "leader-completeness" under "partition",
        /// a view change takes the first log, not the longest
        TakesFirstLog = "takes-first-log" breaks "leader-completeness" under "partition",
        /// half of the replicas count as a quorum
        ViewQuorumOfHalf = "view-quorum-of-half" breaks "leader-completeness" under "partition",
        /// a recovering replica takes part before it has caught up
        AnswersBeforeCaughtUp = "answers-before-caught-up" breaks "one-leader-per-term" under "kill",
    }
    "zab" {
        /// half of the nodes count as a quorum
        EpochQuorumOfHalf = "epoch-quorum-of-half" breaks "one-leader-per-term",
        /// a follower keeps transactions that the new leader does not have
        SkipsTruncation = "skips-truncation" breaks "log-matching" under "partition",
        /// a node does not store the accepted epoch
        ForgetsEpoch = "forgets-epoch" breaks "one-leader-per-term" under "kill",
        /// a node acknowledges transactions before it syncs them
        HistoryUnsynced = "history-unsynced" breaks "leader-completeness" under "disk",
    }
    "paxos" {
        /// a proposer always proposes its own value, even if another was accepted
        IgnoresAccepted = "ignores-accepted" breaks "consensus-agreement",
        /// an acceptor accepts proposals below its promise
        AcceptsBelowPromise = "accepts-below-promise" breaks "consensus-agreement",
        /// an acceptor keeps its promise only in memory
        PromiseNotPersisted = "promise-not-persisted" breaks "rising-terms" under "kill",
    }
    "multi-paxos" {
        /// a restarted leader reuses its ballot numbers
        BallotReused = "ballot-reused" breaks "one-leader-per-term" under "kill",
        /// a new leader replaces accepted values by no-ops
        ScoutIgnoresAccepted = "scout-ignores-accepted" breaks "gap-free-order" under "partition",
        /// a commander counts one acceptance twice
        CommanderCountsTwice = "commander-counts-twice" breaks "gap-free-order" under "partition",
        /// a new leader proposes nothing for slots without a pvalue
        HoleNotFilled = "hole-not-filled" breaks "survives" under "partition",
        /// a replica skips a missing decision once it has three later ones
        HoleSkipped = "hole-skipped" breaks "gap-free-order",
        /// a node forwards a request twice, with different numbers
        RetryRenumbered = "retry-renumbered" breaks "no-duplication",
    }
    "rpc" {
        /// a repeated call gets a new idempotency key
        RetryWithNewKey = "retry-with-new-key" breaks "charged-at-most-once" under "link",
        /// after a restart, the server reads the charges from its ledger, but not their keys
        KeysForgotten = "keys-forgotten" breaks "charged-at-most-once" under "kill",
        /// the server acknowledges charges before it syncs them, and only syncs every fourth
        AnswersBeforeStored = "answers-before-stored" breaks "acknowledged-is-charged" under "disk",
        /// a call without a reply counts as failed
        TimeoutIsFailure = "timeout-is-failure" breaks "failed-is-not-charged" under "link",
        /// call numbers start over after a restart, so a client takes an old reply for a new one
        CallNumbersReused = "call-numbers-reused" breaks "failed-is-not-charged" under "kill",
        /// the server charges a card, but replies that it is declined
        ChargesDeclinedCard = "charges-declined-card" breaks "failed-is-not-charged",
        /// amounts travel as floating-point numbers: 1.13 pounds become 1.12
        TruncatesPence = "truncates-pence" breaks "no-invented-charge",
        /// the server does not reply to a repeated call
        SilentOnRepeat = "silent-on-repeat" breaks "survives" under "link",
    }
    "broadcast" {
        /// a read returns at most 4 messages
        ReadsOnePage = "reads-one-page" breaks "reads-complete",
        /// reads return an extra 0, the placeholder of an empty list
        KeepsSentinel = "keeps-sentinel" breaks "reads-invent-nothing",
        /// a node stores its own message twice: at the request and at the delivery
        ShelvesOwnTwice = "shelves-own-twice" breaks "reads-repeat-nothing",
    }
    "echo" {
        /// if a text is as long as the previous one, the reply is the previous text
        EchoesTheLast = "echoes-the-last" breaks "echoes-exact",
    }
    "unique-ids" {
        /// ids don't contain the node's name, so two nodes generate the same ones
        IdsWithoutName = "ids-without-name" breaks "ids-unique",
        /// the counter in the ids starts over after a crash
        IdsWithoutIncarnation = "ids-without-life" breaks "ids-unique" under "kill",
    }
    "kv" {
        /// a leader answers reads without checking that it still leads
        ReadsAsDeposedLeader = "reads-as-deposed-leader" breaks "linearizable" under "partition",
        /// a follower answers reads from its own state, which may be old
        ReadsAtFollower = "reads-at-follower" breaks "linearizable",
        /// a restarted node answers reads from its old state
        ReadsBeforeCaughtUp = "reads-before-caught-up" breaks "linearizable" under "kill",
        /// a compare-and-set is applied twice, and the second time fails
        CasAppliedTwice = "cas-applied-twice" breaks "linearizable",
        /// a leader acknowledges a write before it is committed
        AnswersUncommitted = "answers-uncommitted" breaks "linearizable",
        /// a forwarded request is applied twice
        RetryWritesAgain = "retry-writes-again" breaks "linearizable",
    }
    "kafka" {
        /// every eighth message gets the offset of the previous one
        OffsetGivenTwice = "offset-given-twice" breaks "offsets-unique",
        /// polls skip every eighth message
        PollSkips = "poll-skips" breaks "polls-in-order",
        /// a log only keeps the last 16 messages, read or unread
        DropsUnread = "drops-unread" breaks "log-complete",
        /// a commit replaces the committed offset, even if that is higher
        CommitGoesBack = "commit-goes-back" breaks "commits-never-behind",
    }
    "lock" {
        /// a lease ends after half its time
        LeaseEndsEarly = "lease-ends-early" breaks "mutual-exclusion",
        /// a late end of a lease ends the next lease
        EndsNextLease = "ends-next-lease" breaks "mutual-exclusion" under "pause",
        /// a release works with any token
        ReleasesForAnybody = "releases-for-anybody" breaks "fencing",
        /// tokens are reused: a token is the number of held locks
        TokenGivenTwice = "token-given-twice" breaks "fencing",
    }
    "g-set" {
        /// a node replaces its set by the one that it receives
        MergeReplaces = "merge-replaces" breaks "reads-complete",
    }
    "g-counter" {
        /// a merge adds two counts instead of taking the larger one
        AddsWhatItHas = "adds-what-it-has" breaks "counter-sums",
    }
    "pn-counter" {
        /// a subtraction lowers a count, and the next merge undoes it
        CountsInOneNumber = "counts-in-one-number" breaks "counter-sums",
    }
    "txn-store" {
        /// a node answers read-only transactions from its own state, which may be old
        ReadsLocally = "reads-locally" breaks "strict-serializable",
        /// only the keys that a transaction writes are checked for conflicts: write skew
        CertifiesWritesOnly = "certifies-writes-only" breaks "serializable",
        /// a restarted node forgets which versions its transactions read: lost updates
        ForgetsVersions = "forgets-versions" breaks "snapshot-isolation" under "kill",
        /// a node runs a transaction again when its result is overdue
        RunsAgain = "runs-again" breaks "read-uncommitted" under "partition",
        /// a node reports a conflict for an overdue transaction, which may still commit
        SaysFailed = "says-failed" breaks "read-committed" under "partition",
        /// a read sees a concurrent transaction without its last write
        ReadsWhileApplying = "reads-while-applying" breaks "read-committed",
    }
    "bank" {
        /// a transfer's credit is only booked after the next operation
        CreditsLate = "credits-late" breaks "total-constant",
        /// a transfer checks the funds of the account that receives
        ChecksWrongAccount = "checks-wrong-account" breaks "no-overdraft",
        /// a transfer without funds has no effect, but is acknowledged
        HidesRefusal = "hides-refusal" breaks "transfers-survive",
    }
    "queue" {
        /// with three elements waiting, a new one is acknowledged and dropped
        DropsWhenFull = "drops-when-full" breaks "acknowledged-survives",
        /// with three elements waiting, a new one is refused but kept
        KeepsRefused = "keeps-refused" breaks "nothing-invented",
        /// with three elements waiting, a new one is stored twice
        StoresTwice = "stores-twice" breaks "dequeued-once",
        /// with three elements waiting, a dequeue takes the newest
        TakesNewest = "takes-newest" breaks "dequeued-in-order",
    }
}
