//! Pages of the web console: templates, styles and script, and a struct for each page. Turns documents of
//! `proto::admin` into HTML. Has no logic of the registry and does no I/O.
//!
//! Templates only insert texts, which askama escapes. Everything else about a page is decided in its struct.

pub mod assets;
pub mod chart;
pub mod columns;
pub mod commands;
pub mod frame;
pub mod icon;
pub mod link;
pub mod pages;
pub mod picture;
pub mod text;

/// Returns the HTML of a page.
///
/// # Errors
/// Only if a page contains a value that cannot be written.
pub fn render(page: &impl askama::Template) -> Result<String, std::fmt::Error> {
    page.render().map_err(|_| std::fmt::Error)
}
