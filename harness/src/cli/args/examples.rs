//! The examples at the end of each verb's help.

pub(super) const NEW: &str = "\
Examples:
  temblor new node --lang python
  temblor new node --lang go my-broadcast
  temblor new node --lang rust -w lin-kv my-store
  temblor new node --lang python -w election my-election
  temblor new system my-store -- ./my-store --listen={address}:8080
  temblor new system my-store --test 'pytest tests' -- ./my-store {address}:80
  temblor new system my-store --from compose.yaml --test tester
  temblor new system my-etcd --like etcd
  temblor new system my-store --library --lang rust
  temblor new system my-raft --replicated-log -- ./raft {name} {others.peers}
  temblor new system my-table --s3 seaweedfs
  temblor new system my-store --lang go -- python3 store.py --peers={peers}

In a command, {address} is the node's address, {data} is its data directory,
and {peers} lists the addresses of all nodes.";

pub(super) const CAMPAIGN: &str = "\
Examples:
  temblor campaign smoke                     # takes a minute
  temblor campaign nightly --seed-from date  # the same plans all day
  temblor campaign my.toml --jobs 8
  temblor campaign my.toml --shard 2/7       # shard 2 of 7
  temblor campaign --resume results/20261124T020000Z-campaign-nightly-7

A campaign shrinks failures and saves them in regressions/, where the next
campaign tries them first. It exits with 3 if it misses its canary (a planted
bug), and with 4 if nothing was tested. See `temblor --help` for the other exit
codes and `temblor schema campaign` for the file format.";

pub(super) const MERGE: &str = "\
Examples:
  temblor merge shard-*/results/*-campaign-nightly-* --out results

If shards are missing, temblor lists them and the result is at best
inconclusive (exit code 3).";

pub(super) const REGRESSIONS: &str = "\
Examples:
  temblor regressions list
  temblor regressions add results/latest  # save this run's failure
  temblor regressions verify              # run them all
  temblor regressions verify --close      # after a fix: delete what is fixed";

pub(super) const PRUNE: &str = "\
Examples:
  temblor prune --keep 20     # keeps the 20 newest runs, and all violations
  temblor prune --older-than 720h --violations";

pub(super) const EXITS: &str = "\
Exit codes:
  0  OK: the promises were tested, and held
  1  violation: a property was violated
  2  usage error: an invalid command line or plan file, or a missing path
  3  inconclusive: something looked like a violation, a promise stayed
     untested, a requested fault had no effect, or you interrupted the run
  4  nothing ran, or no promise was tested
  5  temblor itself failed, or the input is not a history
If several apply, the order of precedence is 1, 5, 4, 3.

Results go to stdout; progress, notes and errors go to stderr.";

pub(super) const RUN: &str = "\
Examples:
  temblor run etcd --nemesis partition,kill
  temblor run etcd --variant serializable --seed 1
  temblor run my-store.toml --for 30m
  temblor run etcd --bin old/etcd --upgrade-to new/etcd
  temblor run my-store.toml --plan my-plan.json
  temblor run fifo --nemesis partition,kill,pause --seed 7
  temblor run retransmit --bug no-deduplication
  temblor run kv --nemesis partition,kill -x sim --runs 100

The plan, history and node logs are saved in results/latest/.";

pub(super) const TEST: &str = "\
Examples:
  temblor test -w echo --bin ./echo --node-count 1 --time-limit 10
  temblor test -w broadcast --bin ./broadcast --node-count 25 --rate 100 \\
    --latency 100
  temblor test -w lin-kv --bin ./kv --nemesis partition --time-limit 60
  temblor test -w lin-kv --bin ./kv-1.0 --upgrade-to ./kv
  temblor test fifo -x sim --runs 2

This command accepts Maelstrom's options and those of `temblor run`. It uses
Maelstrom's defaults, so it injects no faults unless you pass --nemesis.";

pub(super) const CHECK: &str = "\
Examples:
  temblor check results/latest
  temblor check history.jsonl.zst --require fifo-order,no-creation
  zstdcat history.jsonl.zst | temblor check -
  temblor check p1.txt p2.txt p3.txt --require fifo-order
  temblor check store/latest                      # from Jepsen or Maelstrom
  temblor check history.edn --consistency-models snapshot-isolation";

pub(super) const REPORT: &str = "\
Examples:
  temblor report                                  # results/latest/report.html
  temblor report results/latest --open
  temblor report history.jsonl.zst --out why.html

The report is a single HTML file that works offline. `temblor run` writes one
automatically when it finds a violation.";

pub(super) const SERVE: &str = "\
Examples:
  temblor serve                                   # results, on any free port
  temblor serve nightly --port 8080

The page lists all runs. You can filter them by algorithm, fault, verdict and
seed, compare two of them, or download one as a zip. The server only answers
requests from this host, and never changes a file.";

pub(super) const EXPORT: &str = "\
Examples:
  temblor export --format markdown                # a bug report to paste
  temblor export --format zip                     # to send the run to others
  temblor explain 20261123T081500Z-fifo-7.zip
  temblor export --format mermaid                 # for an issue on GitHub
  temblor export --format perfetto --out run.json
  temblor export --format jepsen-edn | temblor check -

DuckDB and pandas can read a history directly, since it is JSON Lines:
  DuckDB:  select * from 'results/latest/history.jsonl'
  pandas:  pandas.read_json('results/latest/history.jsonl', lines=True)";

pub(super) const EXPLAIN: &str = "\
Examples:
  temblor explain results/latest
  temblor explain history.jsonl.zst --all
  temblor explain results/latest --ascii | mail -s 'why' you@example.org

The diagram shows the messages between nodes if messages.jsonl is in the same
directory as the history. Set NO_COLOR to turn colours off.";

pub(super) const PLAN: &str = "\
Examples:
  temblor plan fifo --seed 7 --nemesis kill > my-plan.json
  temblor run fifo --plan my-plan.json";

pub(super) const REPLAY: &str = "\
In virtual time (lockstep or sim), the replay must reproduce the history byte
for byte. If another version of temblor recorded the run, only the verdict has
to match. On real processes, temblor counts how often the violation recurs. If
the nodes support virtual time, it then replays messages.jsonl in lockstep.

Examples:
  temblor replay results/latest
  temblor replay results/latest --times 20
  temblor replay results/latest --executor lockstep";

pub(super) const SHRINK: &str = "\
temblor removes operations, faults, nodes and messages as long as the run still
violates the same property in the same way. RUN/shrunk.json always contains the
smallest plan so far. At the end, temblor runs that plan and explains it.

Examples:
  temblor shrink results/latest
  temblor run fifo --bug ignores-numbers --plan results/latest/shrunk.json";

pub(super) const DIFF: &str = "\
Timestamps are ignored. On real processes, events on different nodes interleave
differently in each run, so temblor also compares each process separately. The
exit code is 0 if the runs are the same and 3 if they differ.

Examples:
  temblor diff results/monday results/tuesday
  temblor diff old/history.jsonl new/history.jsonl";

pub(super) const DOCTOR: &str = "\
temblor tries each feature. It exits with 0 if it can run algorithms as real
processes, and with 5 if it can't. To test a real system, the `machines` check
must also pass; disk faults also need the `disks` check.

Examples:
  temblor doctor
  temblor doctor --out /data/results --json";

pub(super) const LECTURES: &str = "\
The scenes come from Martin Kleppmann's lectures on distributed systems. Each
one is a short run followed by a diagram of what happened.

Examples:
  temblor lectures
  temblor lectures consensus
  temblor lectures overtaken
  temblor lectures split-brain -x processes";

pub(super) const DEMO: &str = "\
This is `temblor campaign demo` with a few options. Each cell of the matrix is
one run of about a second. The exit code is 3 if a cell was not tested, or if
temblor missed a planted bug, and 1 if a correct algorithm violated a property.

Examples:
  temblor demo
  temblor demo --algorithms fifo,causal --executor sim
  temblor demo --full --seed 7";

pub(super) const UP: &str = "\
Examples:
  temblor up etcd                           # exit the shell to stop the cluster
  temblor up etcd -- pytest tests/failover  # a failure is a violation
  temblor up my-store.toml --plain

Use `temblor ctl` from the shell or command to inject faults. You can reach the
nodes by name, or at the addresses in $TEMBLOR_ADDRESSES.";

pub(super) const CTL: &str = "\
Examples:
  temblor ctl status
  temblor ctl partition leader
  temblor ctl delay n1 --to n2 delay=300ms --for 5s
  temblor ctl kill n2
  temblor ctl call client1 --to n1 name='POST /charges' caller=500
  temblor ctl lift 3
  temblor ctl heal
  temblor ctl exec n2 -- etcdctl endpoint status
  temblor ctl exec db1 --in postgres -- psql
  temblor ctl send '{\"op\":\"status\"}'

The command returns once the fault is active. It exits with 2 if the request was
rejected, and with 3 if a fault ended without having any effect. exec returns
the exit code of the command it ran.";

pub(super) const EXPLORE: &str = "\
Examples:
  temblor explore sqlite
  temblor explore sqlite --variant normal          # loses commits
  temblor explore my-store.toml --for 10m --nemesis power-failure,disk-full
  temblor explore etcd --disk posix --fail-fast

temblor records short runs of one node, then reopens the store in states that a
crash could have left on disk. It samples these states rather than trying every
one, and saves the data directory of each failure it reports. To test your own
library, start with `temblor new system my-store --library`.";
