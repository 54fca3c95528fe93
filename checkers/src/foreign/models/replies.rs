//! Imports histories of Maelstrom's `echo`, and of `unique-ids` in Jepsen and Maelstrom.

use super::{Context, Model, Setup};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;

/// `:echo "text"`. The value of the reply is the whole body of the node's message.
pub(super) struct Echo;

/// `:generate nil`. The value of the reply is the id.
pub(super) struct Ids;

impl Model for Echo {
    fn scan(&mut self, _: &Request) -> bool {
        true
    }

    fn configure(&mut self, _: &Context<'_>, _: &mut Setup) -> Result<(), ImportError> {
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let echo = request.reply_value.get("echo").unwrap_or(&request.reply_value);
        Ok(Translation::of(request, "echo", &[("echo", &request.invoke_value)], &[("echo", echo)]))
    }
}

impl Model for Ids {
    fn scan(&mut self, _: &Request) -> bool {
        true
    }

    fn configure(&mut self, _: &Context<'_>, _: &mut Setup) -> Result<(), ImportError> {
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        Ok(Translation::of(request, "generate", &[("number", &request.begin.into())], &[("id", &request.reply_value)]))
    }
}
