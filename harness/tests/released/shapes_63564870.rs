//! The closed public types of 63564870, taken apart without `..` or `_`. If this stops compiling, so do the programs of users.

#![allow(dead_code, unused_variables, reason = "it only has to compile")]
#![allow(clippy::too_many_lines, reason = "an enum is matched whole")]

#[rustfmt::skip]
mod campaign_cells {
    use temblor::campaign::cells::*;
    fn cell(Cell { scenario, system, launch, foreign, program, faults, nodes, executor, workloads, wishes, topology,
        clients_max, init_timeout_us, planted }: Cell) {}
}

#[rustfmt::skip]
mod campaign_definition {
    use temblor::campaign::definition::*;
    fn definition(Definition { name, base, seed, budget, jobs, canary, regressions, regressions_share, shrink, keep,
        cells, left_out, hash }: Definition) {}
}

#[rustfmt::skip]
mod campaign_file {
    use temblor::campaign::file::*;
    fn campaign_file(CampaignFile { name, seed, runs, time, jobs, canary, regressions, regressions_share, shrink, keep,
        disk, scenario }: CampaignFile) {}
    fn scenario(Scenario { name, algorithms, bug, planted_bugs, node, programs, faults, nodes, executors, workloads,
        time_limit, rate, chain_depth, burst_size, topology, nemesis_interval, latency, concurrency, fanout, http,
        beyond_model, init_timeout }: Scenario) {}
}

#[rustfmt::skip]
mod campaign_record {
    use temblor::campaign::record::*;
    fn run_line(RunLine { k, scenario, system, under, nodes, executor, workload, seed, plan, mark, why, failure, ops,
        exercised, bites, recovery_us, reached, again, folder, took_ms, at_ms }: RunLine) {}
}

#[rustfmt::skip]
mod campaign_summary {
    use temblor::campaign::summary::*;
    fn summary(Summary { format, name, hash, seed, outcome, exit, reasons, runs, finished, asked, plans, matrix,
        failures, canaries, regressions, left_out, without_run, unreached, here }: Summary) {}
}

#[rustfmt::skip]
mod cli {
    use temblor::cli::*;
    fn cli(Cli { verb }: Cli) {}
    fn verb(value: Verb) {
        use temblor::cli::Verb::*;
        match value {
            Run(a) => {} Test(a) => {} New(a) => {} Check(a) => {} Explain(a) => {} Report(a) => {} Serve(a) => {}
            Export(a) => {} Plan(a) => {} Replay(a) => {} Shrink(a) => {} Diff(a) => {} Hunt(a) => {} Campaign(a) => {}
            Merge(a) => {} Regressions(a) => {} Prune(a) => {} Doctor(a) => {} Demo(a) => {} Lectures(a) => {}
            List(a) => {} Schema(a) => {} Completions(a) => {} Man(a) => {} Node(a) => {} Machine(a) => {}
        }
    }
    fn run_args(RunArgs { system, bug, bin, upgrade_to, bin_args, env, wishes, plan, executor, verify, machines,
        init_timeout, log_stderr, runs, keep_going, out, judge }: RunArgs) {}
    fn plan_args(PlanArgs { system, wishes, programs, executor }: PlanArgs) {}
    fn check_args(CheckArgs { paths, trust, judge, foreign }: CheckArgs) {}
    fn explain_args(ExplainArgs { path, all, ascii, trust, judge, foreign }: ExplainArgs) {}
    fn hunt_args(HuntArgs { algorithm, over, seed, bug, executor, budget, starts, save, quiet_runs }: HuntArgs) {}
    fn replay_args(ReplayArgs { run, times, variant, bin, upgrade_to, executor, trust, out, judge }: ReplayArgs) {}
    fn shrink_args(ShrinkArgs { run, programs, executor, budget, trust, out }: ShrinkArgs) {}
    fn diff_args(DiffArgs { first, second }: DiffArgs) {}
    fn completions_args(CompletionsArgs { shell }: CompletionsArgs) {}
    fn man_args(ManArgs { folder }: ManArgs) {}
    fn doctor_args(DoctorArgs { out, json }: DoctorArgs) {}
    fn demo_args(DemoArgs { algorithms, full, executor, time_limit, seed, out, json }: DemoArgs) {}
    fn list_args(ListArgs { what, json }: ListArgs) {}
    fn schema_args(SchemaArgs { what }: SchemaArgs) {}
    fn list_what(value: ListWhat) {
        use temblor::cli::ListWhat::*;
        match value {
            Algorithms | Systems | Bugs | Workloads | Faults | Checkers | Plans => {}
        }
    }
    fn new_args(NewArgs { what }: NewArgs) {}
    fn new_node_args(NewNodeArgs { lang, workload, folder }: NewNodeArgs) {}
    fn new_system_args(NewSystemArgs { name, lang, folder, command }: NewSystemArgs) {}
    fn machine_args(MachineArgs { blueprint }: MachineArgs) {}
    fn new_what(value: NewWhat) {
        use temblor::cli::NewWhat::*;
        match value {
            Node(a) => {} System(a) => {}
        }
    }
    fn campaign_args(CampaignArgs { file, resume, trust, seed, seed_from, runs, time, jobs, shard, no_canary, keep,
        regressions, out, json }: CampaignArgs) {}
    fn merge_args(MergeArgs { shards, out, json }: MergeArgs) {}
    fn regressions_args(RegressionsArgs { verb }: RegressionsArgs) {}
    fn prune_args(PruneArgs { results, keep, older_than, violations, dry_run }: PruneArgs) {}
    fn lectures_args(LecturesArgs { scene, executor, out, ascii, json }: LecturesArgs) {}
    fn report_args(ReportArgs { run, out, open, trust, judge, foreign }: ReportArgs) {}
    fn export_args(ExportArgs { run, format, out }: ExportArgs) {}
    fn serve_args(ServeArgs { results, port }: ServeArgs) {}
    fn export_format(value: ExportFormat) {
        use temblor::cli::ExportFormat::*;
        match value {
            Zip | Mermaid | JepsenEdn | Csv | Parquet | Shiviz | Perfetto | Jepsen => {}
        }
    }
}

#[rustfmt::skip]
mod config_node_command {
    use temblor::config::node_command::*;
    fn node_command(NodeCommand { bin, args, env, upgrade_to }: NodeCommand) {}
}

#[rustfmt::skip]
mod config_options {
    use temblor::config::options::*;
    fn executor(value: Executor) {
        use temblor::config::options::Executor::*;
        match value {
            Processes | Lockstep | Sim => {}
        }
    }
    fn system_args(SystemArgs { algorithm, over, fanout, http }: SystemArgs) {}
    fn wish_args(WishArgs { nemesis, beyond_model, nodes, time_limit, rate, workload, chain_depth, burst_size, topology,
        nemesis_interval, latency, concurrency, settle, disk, seed, transactions, names, latency_dist, requests,
        may_miss }: WishArgs) {}
    fn judge_args(JudgeArgs { require, fifo_gaps, json, availability_ppm }: JudgeArgs) {}
}

#[rustfmt::skip]
mod executor_processes {
    use temblor::executor::processes::*;
    fn run_end(RunEnd { aborted, notes, facts, failure }: RunEnd) {}
}

#[rustfmt::skip]
mod report_diagram {
    use temblor::report::diagram::*;
    fn diagram(Diagram { lanes, others, rows, arrows, spans, orders, arrangement, holders, tables, suspicion, obstacles,
        advice, file_lines, cluster }: Diagram) {}
    fn row(Row { time, step, marks, note, wrong }: Row) {}
    fn sort(value: Sort) {
        use temblor::report::diagram::Sort::*;
        match value {
            Broadcast | Delivery | Client | Leader | End | Start | Has | Lacks | Other => {}
        }
    }
    fn lasts(value: Lasts) {
        use temblor::report::diagram::Lasts::*;
        match value {
            Down(a) => {} Paused(a) => {} Out(a) => {}
            Links => {}
        }
    }
}

#[rustfmt::skip]
mod run_order {
    use temblor::run::order::*;
    fn order(value: Order) {
        use temblor::run::order::Order::*;
        match value {
            Start { node, life } => {} Ask { node, request } => {} CutPower(a) => {} Kill(a) => {}
            Stop { fault, node } => {} Inspect { fault } => {} Continue { fault, node } => {}
            Disturb { fault, kind, links } => {} Calm { fault, links } => {} Reset { fault, links } => {}
            Damage { fault, node, kind, synced } => {} AwaitWrite { fault, node, write, wait_us } => {}
            AwaitIo { fault, node, kind } => {} Forget(a) => {} Degrade { fault, node, kind } => {}
            Restore { fault, node } => {} Administer { fault, node, admin } => {} LookOut(a) => {}
            Explain { node, what } => {}
            WriteBack | Watch | Weigh => {}
        }
    }
    fn event(value: Event) {
        use temblor::run::order::Event::*;
        match value {
            Started(a) => {} NotStarted { node, why } => {} Ready { node, reports_syncs } => {}
            Refused { node, why } => {} Said { node, said } => {} Misbehaved { node, misdeed } => {}
            Exited { node, status, why } => {} Unsent { client, why } => {} Stopped(a) => {}
            Inspected { fault, restless } => {} Continued(a) => {} Bitten { fault, bites } => {}
            Damaged { fault, node, files, synced } => {} Wrote(a) => {} Caught { fault, evidence } => {}
            Restored { fault, evidence, has_bitten } => {} Impaired { fault, node } => {}
            Overflowed { node, what } => {} Forgotten(a) => {} Administered { fault, node, outcome } => {}
            Seen(a) => {} Weighed(a) => {} Halted(a) => {}
        }
    }
}

#[rustfmt::skip]
mod run_schedule {
    use temblor::run::schedule::*;
    fn schedule_entry(value: ScheduleEntry) {
        use temblor::run::schedule::ScheduleEntry::*;
        match value {
            Operation(a) => {} Fault(a) => {} Lift(a) => {} Turn(a) => {} Rule(a) => {} Probe(a) => {} Read(a, b) => {}
            Release(a) => {} Watch(a) => {} Overdue(a, b) => {} Timeout(a, b) => {}
            Rested => {}
        }
    }
}

#[rustfmt::skip]
mod systems_daemons {
    use temblor::systems::daemons::*;
    fn model(Model { crashes, faulty, settle, patience, refusals }: Model) {}
}

#[rustfmt::skip]
mod systems_launch {
    use temblor::systems::launch::*;
    fn launch(Launch { program, arguments, environment, log_stderr, in_machines, real, upgrade }: Launch) {}
}

#[rustfmt::skip]
mod testbed_machines {
    use temblor::testbed::machines::*;
    fn blueprint(Blueprint { name, hosts, data, logs, preparations, daemons, adapter }: Blueprint) {}
    fn program(Program { name, command, environment }: Program) {}
}

#[rustfmt::skip]
mod checkers_header {
    use temblor_checkers::header::*;
    fn header(Header { format, system, nodes, crashes, faulty_max, ok, promises, requested, beyond, fanout, refusals,
        initially, require, fifo_gaps, availability_ppm, settle_us, disk, checker, roles, spares, versions,
        checksum }: Header) {}
    fn condition(value: Condition) {
        use temblor_checkers::header::Condition::*;
        match value {
            Always | WhileSenderLives | WhileLeaderLives | WhileNobodyCrashes | WhileMajorityLives | AsStatistic => {}
        }
    }
}

#[rustfmt::skip]
mod checkers_op {
    use temblor_checkers::op::*;
    fn event(value: Event) {
        use temblor_checkers::op::Event::*;
        match value {
            Request { node, message } => {} Read { node, key, value } => {} Write { node, key, value } => {}
            Cas { node, key, from, to } => {} Unavailable { node } => {} Broadcast(a) => {}
            Deliver { message, pos } => {} Start { incarnation } => {} Leader { term } => {} Other(a) => {}
        }
    }
}

#[rustfmt::skip]
mod checkers_options {
    use temblor_checkers::options::*;
    fn options(Options { require, fifo_gaps, availability_ppm }: Options) {}
}

#[rustfmt::skip]
mod checkers_verdict {
    use temblor_checkers::verdict::*;
    fn verdict(Verdict { format, system, outcome, classification, properties, counts, statistics }: Verdict) {}
    fn counts(Counts { ops, invoked, acknowledged, failed, indeterminate, broadcasts, deliveries, bites, recoveries,
        crashed, cut_short }: Counts) {}
}

#[rustfmt::skip]
mod node_bugs {
    use temblor_node::bugs::*;
    fn bug(value: Bug) {
        use temblor_node::bugs::Bug::*;
        match value {
            WrongNumber | AcknowledgedAndIgnored | NoDeduplication | RetryGivesUp | RetryChangesMessage |
            DiesOfSecondAck | ForgetsRelay | RelaysToNext | DeliversEveryCopy | ForgetsItself | IgnoresNumbers |
            SkipsGap | ReleasesNewestFirst | CountsItselfTwice | DeliversWithoutMajority | ForgetsTheSender |
            SpreadsToFewer | ReceivedNotDelivered | OwnEntryMissing | OffByOne | FrontierTooLate | OrdersTwice |
            OneNumberForTwo | SecondLeader | DeliversOwnAtOnce | FollowerIgnoresNumbers | LeaksAfterGap |
            ReordersAfterSilence | WrongAtThirdSilence | ClockNotAdvanced | TiesByArrival | StampsToSenderOnly |
            WaitsForAllButOne | DeliversWithoutWaiting | LinkForgetsOrder | ElectsTwice | ElectionForgets |
            WaitsForLeader | VotesTwice | ForgetsVote | AcknowledgesUnsynced | ElectsAnyLog | KeepsConflict |
            TruncatesMatching | QuorumOfHalf | CommitsAlone | CommitsUnsent | CountsEarlierTerms |
            SnapshotForgetsNumbers | AcknowledgesGap | CountsViewChangeTwice | TakesFirstLog | ViewQuorumOfHalf |
            AnswersBeforeCaughtUp | EpochQuorumOfHalf | SkipsTruncation | ForgetsEpoch | HistoryUnsynced |
            IgnoresAccepted | AcceptsBelowPromise | PromiseNotPersisted | BallotReused | ScoutIgnoresAccepted |
            CommanderCountsTwice | HoleNotFilled | HoleSkipped | RetryRenumbered | RetryWithNewKey | KeysForgotten |
            AnswersBeforeStored | TimeoutIsFailure | CallNumbersReused | ChargesDeclinedCard | TruncatesPence |
            SilentOnRepeat | ReadsOnePage | KeepsSentinel | ShelvesOwnTwice | EchoesTheLast | IdsWithoutName |
            IdsWithoutLife | ReadsAsDeposedLeader | ReadsAtFollower | ReadsBeforeCaughtUp | CasAppliedTwice |
            AnswersUncommitted | RetryWritesAgain | OffsetGivenTwice | PollSkips | DropsUnread | CommitGoesBack |
            LeaseEndsEarly | EndsNextLease | ReleasesForAnybody | TokenGivenTwice | MergeReplaces | AddsWhatItHas |
            CountsInOneNumber | ReadsLocally | CertifiesWritesOnly | ForgetsVersions | RunsAgain | SaysFailed |
            ReadsWhileApplying | CreditsLate | ChecksWrongAccount | HidesRefusal | DropsWhenFull | KeepsRefused |
            StoresTwice | TakesNewest => {}
        }
    }
}

#[rustfmt::skip]
mod node_machines {
    use temblor_node::machines::*;
    fn operation(value: Operation) {
        use temblor_node::machines::Operation::*;
        match value {
            Kv(a) => {} Kafka(a) => {} Lock(a) => {} Txn(a) => {} Bank(a) => {} Queue(a) => {}
        }
    }
}

#[rustfmt::skip]
mod node_replication_service {
    use temblor_node::replication::*;
    fn machine_kind(value: MachineKind) {
        use temblor_node::replication::MachineKind::*;
        match value {
            Kv | Kafka | Lock | Transactions | Bank | Queue => {}
        }
    }
}

#[rustfmt::skip]
mod workloads_draw {
    use temblor_workloads::draw::*;
    fn wishes(Wishes { workload, nemesis, length_us, rate, chain_depth, burst_size, beyond_model, interval_us,
        latency_us, latency, requests }: Wishes) {}
}

#[rustfmt::skip]
mod workloads_faults {
    use temblor_workloads::faults::*;
    fn fault_entry(FaultEntry { name, class, what, parameters, evidence, within }: FaultEntry) {}
}

#[rustfmt::skip]
mod workloads_plan {
    use temblor_workloads::plan::*;
    fn operation(Operation { when, node, ask, number, key }: Operation) {}
    fn fault(Fault { id, when, for_us, on, fault }: Fault) {}
    fn plan(Plan { format, algorithm, over, fanout, http, topology, clients_max, overdue_us, workload, seed, nodes,
        length_us, settle_us, maelstrom, surroundings, beyond_model, requested, faulty, unprobed, scenes, sizes,
        requests, bodies, operations, faults, rules }: Plan) {}
    fn kind(value: Kind) {
        use temblor_workloads::plan::Kind::*;
        match value {
            Kill { node } => {} Restart { node } => {} RollingRestart { down_us, up_us } => {}
            CrashLoop { node, kills, down_us, up_us } => {} CrashDuringRecovery { node, down_us, up_us } => {}
            LoseUnsynced { node, keep_ppm, wait_us, new_file } => {} TornWrite { node, bytes } => {}
            TruncateTail { node, bytes } => {} Bitflip { node, at_ppm } => {} Wipe { node } => {} Pause { node } => {}
            Partition { shape, mode, cut, around_leader } => {} Loss { chance_ppm, links } => {}
            Duplicate { chance_ppm, links } => {} Delay { delay_us, links } => {}
            Jitter { delay_max_us, mean_us, links } => {} Reorder { chance_ppm, delay_us, links } => {}
            Rate { bytes_per_second, links } => {} Flap { up_us, down_us, links } => {}
            ResetConnections { links } => {} HalfOpen { links } => {} Bites { frames, silent } => {}
            Stutter { node, stopped_us, running_us } => {} Shutdown { node } => {} Action { name, node, peer } => {}
            PowerFailure { nodes, keep_ppm, wait_us } => {} DiskFull { node, free_bytes } => {}
            DiskSlow { node, delay_us, writes } => {} FsyncError { node, count, file } => {}
            ReadError { node, count, file } => {} CrashAtIo { node, at, crash } => {}
            StallAtIo { node, at, stall_us, crash } => {} ClockJump { node, offset_us } => {}
            ClockDrift { node, rate_ppm } => {} ClockStrobe { node, offset_us, period_us } => {} Leave { node } => {}
            Join { node } => {} Replace { node } => {} Upgrade { node } => {} Downgrade { node } => {}
            KillAll {} => {}
        }
    }
    fn ask(value: Ask) {
        use temblor_workloads::plan::Ask::*;
        match value {
            Broadcast | Charge | Echo | Generate | Write | Read | Cas | Add | Increment | Change | Send | Poll |
            Commit | Committed | Acquire | Look | Delete | Renew | Update | Put | Remove | List | Watch | Roam | Lag |
            Replay | Txn | Query | Transfer | Balances | Enqueue | Dequeue | Own => {}
        }
    }
}

#[rustfmt::skip]
mod workloads_setting {
    use temblor_workloads::setting::*;
    fn setting(Setting { algorithm, over, fanout, http, nodes, asks, links, crashes, durable, leader, consensus, reads,
        silent, foreign, faulty_max, patience_us, bound_ms, features }: Setting) {}
}

#[rustfmt::skip]
mod workloads_workloads {
    use temblor_workloads::workloads::*;
    fn asked(value: Asked) {
        use temblor_workloads::workloads::Asked::*;
        match value {
            Broadcast(a) => {} Charge(a) => {} Echo(a) => {} Generate(a) => {} Read(a) => {} Write { key, value } => {}
            Cas { key, from, to } => {} Add(a) => {} Count(a) => {} Send { key, message } => {}
            Poll { key, from } => {} Commit { key, offset } => {} Committed(a) => {} Acquire(a) => {}
            Release { key, token } => {} PollSeveral(a) => {} CommitSeveral(a) => {} CommittedSeveral(a) => {}
            Delete(a) => {} Renew { key, token } => {} Load { key, token } => {} Store { key, token, value } => {}
            Put { key, value } => {} Remove(a) => {} Watch { watcher, from, open } => {} Body(a) => {}
            Ledger | Messages | Content | List => {}
        }
    }
}
