//! The one list of what runtimes log when something crashes. `descriptions.md` links here.
//!
//! The log watcher takes `<crashes>` and memory errors from it, and `error_line.rs` the line that explains an exit.

use std::sync::LazyLock;

use temblor_checkers::status::ProcessStatus;

use Meaning::{BusError, Crash, DeadThread, Exception, Message, Note};
use Position::{AfterFileAndLine, Anywhere, LineStart, WholeNumber};
use Runtime::{Java, Python};

/// A text in a log, and what it says.
#[derive(Clone, Debug)]
pub(crate) struct CrashText {
    pub text: String,
    pub position: Position,
    pub meaning: Meaning,
    /// Whether the text shows an invalid access to memory, or a dereference of null. That is never a deliberate stop.
    pub is_memory_error: bool,
    /// Whether the text's line is the runtime's own message, and so says why the program ended.
    pub is_message: bool,
    /// Whether the value of a panic follows, which may be the error of a socket.
    pub is_panic: bool,
    /// A text that the runtime logs after this heading, and that programs with the same words don't.
    pub followed_by: Option<&'static str>,
    /// A part of the first frame below this heading, if other threads can log a trace between the two.
    pub first_frame: Option<&'static str>,
}

/// What a text in a log shows about its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// A process or a thread has crashed.
    Crash,
    /// An exception has ended a thread or a task, and its trace follows. That is a crash unless a connection broke.
    DeadThread(Runtime),
    /// An exception that programs also catch and log. It is a crash if it ends the program.
    Exception,
    /// Go has failed to read a mapped file. It first reports that like a dereference of nil.
    BusError,
    /// A part of a crash's report that healthy programs may log too.
    Message,
    /// A process of Erlang has crashed, which is routine there.
    Note,
}

/// The form of a stack trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Runtime {
    Python,
    /// Also Node.js and .NET.
    Java,
    Go,
}

/// Where in a line a text must occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    LineStart,
    Anywhere,
    /// Anywhere, unless a digit follows.
    WholeNumber,
    /// Right after `FILE:LINE:COLUMN`.
    AfterFileAndLine,
}

/// All texts. The first one that matches a line says what the line means.
pub(crate) static CRASH_TEXTS: LazyLock<Vec<CrashText>> =
    LazyLock::new(|| [DEAD_THREADS.clone(), panics(), sanitizers(), signals(), uncertain()].concat());

/// The headings above the trace of an exception that nobody caught.
pub(crate) static DEAD_THREADS: LazyLock<Vec<CrashText>> = LazyLock::new(|| {
    vec![
        // Java has this one too.
        text("Exception in thread ", LineStart, DeadThread(Python)).first_frame("bootstrap_inner"),
        // multiprocessing
        text("Process ", LineStart, DeadThread(Python)).first_frame("multiprocessing/process.py"),
        // asyncio: a task, the handler of a stream since 3.12, a protocol, and a callback or a timer.
        text("Task exception was never retrieved", Anywhere, DeadThread(Python)),
        text("Unhandled exception in client_connected_cb", Anywhere, DeadThread(Python)),
        text("Fatal error: protocol.", Anywhere, DeadThread(Python)),
        CrashText { followed_by: Some("handle: <"), ..text("Exception in callback ", Anywhere, DeadThread(Python)) },
        // socketserver, in its new and its old words.
        text("Exception occurred during processing of request", Anywhere, DeadThread(Python))
            .first_frame("socketserver.py"),
        text("Exception happened during processing of request", Anywhere, DeadThread(Python))
            .first_frame("socketserver.py"),
        // ZooKeeper's ordinary and critical threads have handlers of their own.
        text("Exception occurred from thread ", Anywhere, DeadThread(Java)),
        text("Severe unrecoverable error, from thread", Anywhere, DeadThread(Java)),
    ]
});

fn panics() -> Vec<CrashText> {
    let mut texts = vec![
        text("' panicked at ", Anywhere, Crash).runtime_message().with_panic_value(),
        text(") panicked at ", Anywhere, Crash).runtime_message().with_panic_value(),
        text("fatal runtime error: ", LineStart, Crash).runtime_message(),
        text("panic: ", LineStart, Crash).runtime_message().with_panic_value(),
        text("panic: runtime error: ", Anywhere, Crash),
        text("fatal error: ", LineStart, Crash).runtime_message(),
        text("http: panic serving ", Anywhere, Crash).with_panic_value(),
        text("http2: panic serving ", Anywhere, Crash).with_panic_value(),
        text(": Assertion `", Anywhere, Crash).runtime_message(),
        text("Assertion failed: ", LineStart, Crash).runtime_message(),
        text("terminate called", LineStart, Crash).runtime_message(),
    ];

    // A program's own `malloc(): Cannot allocate memory` is none of glibc's checks.
    let heap_checks = [
        "double free or corruption",
        "corrupted size vs. prev_size",
        "corrupted double-linked list",
        "free(): double free",
        "free(): invalid ",
        "free(): corrupted ",
        "free(): unaligned ",
        "munmap_chunk(): invalid ",
        "malloc(): corrupted ",
        "malloc(): invalid ",
        "malloc(): unaligned ",
        "malloc(): unsorted ",
        "malloc(): smallbin ",
        "malloc(): largebin ",
        "malloc(): mismatching ",
        "malloc(): memory corruption",
        "malloc_consolidate(): ",
        "realloc(): invalid ",
        "Fatal glibc error: malloc",
        "*** stack smashing detected ***",
        "*** buffer overflow detected ***",
    ];
    // These don't count as the runtime's message, because saved regressions identify such an exit by the error that was
    // logged before it.
    texts.extend(heap_checks.map(|check| text(check, Anywhere, Crash).memory_error()));
    texts.push(text("Fatal glibc error: ", Anywhere, Crash));
    texts
}

fn sanitizers() -> Vec<CrashText> {
    let mut texts = vec![
        text("ERROR: AddressSanitizer", Anywhere, Crash).runtime_message(),
        text("ERROR: LeakSanitizer", Anywhere, Crash),
        text("WARNING: MemorySanitizer", Anywhere, Crash),
        text("WARNING: ThreadSanitizer", Anywhere, Crash),
        text("SUMMARY: UndefinedBehaviorSanitizer", Anywhere, Crash),
        // GCC's sanitizer prints no summary.
        text(": runtime error: ", AfterFileAndLine, Crash),
        text("WARNING: DATA RACE", Anywhere, Crash),
    ];

    // AddressSanitizer also reports an abort, a failed read of a mapped file and a lack of memory, which an I/O error
    // may cause.
    let accesses = [
        "SEGV",
        "heap-",
        "stack-buffer-",
        "stack-use-",
        "dynamic-stack-",
        "global-",
        "container-",
        "use-after-",
        "attempting ",
        "unknown-crash",
        "negative-size-",
        "memcpy-param-",
        "alloc-dealloc-",
        "new-delete-",
    ];
    texts.extend(accesses.map(|kind| text(&format!("AddressSanitizer: {kind}"), Anywhere, Message).memory_error()));
    texts
}

/// What parents, shells and signal handlers say about the signals of a crash.
fn signals() -> Vec<CrashText> {
    let mut texts = vec![
        text("Segmentation fault", Anywhere, Crash).memory_error(),
        text("segmentation fault", Anywhere, Crash).memory_error(),
        text("SIGSEGV: segmentation violation", LineStart, Crash).memory_error(),
        text("SIGSEGV (0xb)", Anywhere, Crash).memory_error(),
    ];

    for number in 1..32 {
        let Some(name) = ProcessStatus::Signal(number).crash_signal() else { continue };
        let phrases = ["by signal", "on signal", "got signal", "by signal:", "Got signal:"];
        let phrases = phrases.iter().map(|phrase| format!("{phrase} {number}"));
        for phrase in phrases.chain([format!("signal: {number} ({name})")]) {
            texts.push(CrashText { is_memory_error: name == "SIGSEGV", ..text(&phrase, WholeNumber, Crash) });
        }
    }
    texts
}

/// The texts that don't prove a crash by themselves.
fn uncertain() -> Vec<CrashText> {
    let mut texts = vec![
        text("nil pointer dereference", Anywhere, Message).memory_error(),
        text("null pointer dereference", Anywhere, Message).memory_error(),
        text("[signal SIGSEGV", Anywhere, Message).memory_error(),
        text("SIGSEGV: segmentation violation", Anywhere, Message).memory_error(),
        text(": sysmalloc: Assertion `", Anywhere, Message).memory_error(),
        text("[signal SIGBUS", Anywhere, BusError),
        text("AssertionError", Anywhere, Exception),
        text("=CRASH REPORT====", Anywhere, Note),
        text("Error in process <", Anywhere, Note),
    ];

    let nulls = [
        "java.lang.NullPointerException",
        "System.NullReferenceException",
        "'NoneType' object",
        "non-iterable NoneType",
        "of type 'NoneType'",
        " properties of null",
        " properties of undefined",
        "' of null",
        "' of undefined",
        " as it is null",
        " as it is undefined",
    ];
    texts.extend(nulls.map(|null| text(null, Anywhere, Exception).memory_error()));

    let parts = [" panicked at ", ": Assertion ", "Check failed: ", "' is not true"];
    texts.extend(parts.map(|part| text(part, Anywhere, Message).runtime_message()));
    texts.extend(["Assertion failed", "what():"].map(|start| text(start, LineStart, Message).runtime_message()));
    texts
}

fn text(text: &str, position: Position, meaning: Meaning) -> CrashText {
    CrashText {
        text: text.to_owned(),
        position,
        meaning,
        is_memory_error: false,
        is_message: false,
        is_panic: false,
        followed_by: None,
        first_frame: None,
    }
}

/// The texts that a line has.
pub(crate) fn found_in(line: &str) -> impl Iterator<Item = &'static CrashText> {
    CRASH_TEXTS.iter().filter(move |known| known.matches(line))
}

impl CrashText {
    pub(crate) fn matches(&self, line: &str) -> bool {
        match self.position {
            LineStart => line.starts_with(&self.text),
            _ if !line.contains(&self.text) => false,
            Anywhere => true,
            WholeNumber => line.split(&self.text).skip(1).any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit())),
            AfterFileAndLine => line.split(&self.text).next().is_some_and(ends_with_source_position),
        }
    }

    fn runtime_message(self) -> Self {
        Self { is_message: true, ..self }
    }

    fn with_panic_value(self) -> Self {
        Self { is_panic: true, ..self }
    }

    fn first_frame(self, part: &'static str) -> Self {
        Self { first_frame: Some(part), ..self }
    }

    fn memory_error(self) -> Self {
        Self { is_memory_error: true, ..self }
    }
}

/// Whether a text ends like `store.c:12:7`, and not like a time of day.
fn ends_with_source_position(text: &str) -> bool {
    const ENDINGS: [&str; 12] = ["c", "cc", "cpp", "cxx", "c++", "h", "hh", "hpp", "hxx", "tcc", "inl", "inc"];

    let [column, line, file] = Vec::from_iter(text.rsplitn(3, ':'))[..] else { return false };
    let is_source = file.contains("/include/") || file.rsplit_once('.').is_some_and(|(_, end)| ENDINGS.contains(&end));
    is_source && line.parse::<u32>().is_ok() && column.parse::<u32>().is_ok()
}
