//! Compares the decisions of this crate with models, and with those of the first release.

mod collection_model;
mod fetch_model;
mod first_release;
mod lifecycle_property;
mod policy_property;
