//! Amazon ECR's JSON 1.1 API as data: operations, shapes, constraints and errors.
//!
//! Each service has a table, `ecr/ecr.model` and `ecr/ecr-public.model`, from which everything else is derived.
//! [`Model::check`] parses a request and refuses what AWS would refuse. [`Model::check_output`] compares a response
//! with the table. [`Failure`] is an error response, [`Output`] a successful one. [`PageTokenCodec`] creates the
//! cursors of lists. This module does not execute operations, and knows neither HTTP nor repositories nor the time.
//!
//! Handlers read members of an [`Input`] by name, as in `input.text("repositoryName")`. There is no Rust type for each
//! of the 85 operations, because these would repeat the table in some thousand lines, and the values are already
//! checked. A member that the operation does not have is a programming error, on which debug builds panic.
//!
//! Limits: [`Model::body_limit`] for a body, [`MAX_DEPTH`] for its nesting, and [`MAX_ITEMS`] for lists without a
//! maximum of their own. Patterns match in time linear in the text. Strings are borrowed from the body where possible;
//! a blob is copied once, when it is decoded.

mod check;
mod exception;
mod failure;
mod input;
mod model;
mod names;
mod operation;
mod output;
mod read;
mod table;
mod token;

#[cfg(test)]
#[path = "ecr/cases_test.rs"]
mod cases;

pub use check::{LARGE_BODY, MAX_DEPTH, SMALL_BODY};
pub use exception::Exception;
pub use failure::{Failure, ImageIdDisplay};
pub use input::Input;
pub use model::{MAX_ITEMS, MAX_MATCHED, Model};
pub use names::{OperationName, Service};
pub use operation::Operation;
pub use output::Output;
pub use token::PageTokenCodec;
