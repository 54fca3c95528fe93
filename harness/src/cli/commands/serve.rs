//! `temblor serve`: shows runs and campaigns in a browser. The server accepts only requests from this host.

use anyhow::{Result, anyhow};

use super::{answer, note};
use crate::cli::args::ServeArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::is_there;
use crate::report::serve::Site;

/// Serves pages until it is interrupted.
pub(super) fn serve(args: &ServeArgs) -> Result<Exit> {
    if !is_there(&args.results)? || !args.results.is_dir() {
        let folder = args.results.display();
        return Err(usage(format!(
            "the directory {folder} does not exist; `temblor run` writes to results by default"
        )));
    }
    let site = Site::open(&args.results, args.port)?;
    answer(&format!("{}\n", site.url()))?;
    note("Press Ctrl-C to stop. The server is read-only and accepts only local requests.");
    site.answer_all();
    Err(anyhow!("too many connections; raise the open file limit (ulimit -n)"))
}
