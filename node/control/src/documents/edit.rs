//! Changes a document on the basis of what it is now, without losing the change of another request.

use cluster_core::record::DocumentRecord;
use proto::admin::setting::{SettingUpdate, ShownSetting};
use proto::settings::DocumentId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Document, Documents, Members, Stored, difference, fields, if_unchanged, parse, patch, refused};
use crate::{DocumentRefusal, Error, Result};

/// Maximum attempts to change a document that other requests change too. In each round, one of them succeeds.
const MAX_ATTEMPTS: usize = 20;

/// Runs `attempt` again as long as its [`Edit`] meets the change of another request.
pub(crate) async fn retry<R, F: Future<Output = Result<R>>>(attempt: impl Fn() -> F) -> Result<R> {
    for _ in 1..MAX_ATTEMPTS {
        match attempt().await {
            Err(Error::Document { refusal: DocumentRefusal::Changed, .. }) => {}
            result => return result,
        }
    }
    attempt().await
}

/// A document as it was read. It is replaced only if it is still the same.
pub struct Edit<'a, T> {
    documents: &'a Documents<'a>,
    pub(crate) id: &'a DocumentId,
    record: Option<DocumentRecord>,
    pub(crate) present: Option<T>,
    /// [`Document::compared`] of `present`, or null. A kind with encrypted fields puts their plain text here.
    pub(crate) compared: Value,
}

impl Documents<'_> {
    pub(crate) async fn edit<'a, T: Document>(&'a self, id: &'a DocumentId) -> Result<Edit<'a, T>> {
        let record = self.record::<T>(id).await?;
        let present = record.as_ref().map(|record| parse::<T>(id.clone(), record)).transpose()?;
        let present = present.map(|stored| stored.value);
        let compared = present.as_ref().map(|present| present.compared(id)).unwrap_or_default();
        Ok(Edit { documents: self, id, record, present, compared })
    }

    /// Stores what `change` makes of the present document, or of `None`. Calls it again if another request has changed
    /// the document meanwhile.
    pub(crate) async fn update<T: Document>(
        &self,
        id: &DocumentId,
        change: impl Fn(Option<T>) -> Result<T>,
    ) -> Result<Stored<T>> {
        retry(|| async {
            let mut edit = self.edit(id).await?;
            let value = change(edit.present.take())?;
            edit.store(value).await
        })
        .await
    }
}

impl<T: Document> Edit<'_, T> {
    /// Fails with `missing` if the document does not exist.
    pub(crate) fn existing(self, missing: Error) -> Result<Self> {
        if self.record.is_some() { Ok(self) } else { Err(missing) }
    }

    pub(crate) fn show(self) -> ShownSetting {
        let fields = fields::show(T::FIELDS, &self.compared);
        ShownSetting { name: self.id.to_string(), settings: self.compared, fields }
    }

    /// Returns the present settings with the changes of `update`.
    pub(crate) fn patched<S: DeserializeOwned>(&self, update: &SettingUpdate) -> Result<S> {
        self.parse(patch::apply(T::FIELDS, self.compared.clone(), update)?)
    }

    /// Parses patched settings. Errors name the fields.
    pub(crate) fn parse<S: DeserializeOwned>(&self, settings: Value) -> Result<S> {
        patch::parse(T::FIELDS, settings)
    }

    /// Replaces the document. Members that only a newer release knows are kept.
    pub(crate) async fn store(&self, value: T) -> Result<Stored<T>> {
        let compared = value.compared(self.id);
        self.store_as(value, &compared).await
    }

    /// Like [`Self::store`], for a value with encrypted fields. `compared` has their plain text.
    pub(crate) async fn store_as(&self, value: T, compared: &Value) -> Result<Stored<T>> {
        use DocumentRefusal::{Changed, Exists, NotFound};
        let mut text = value.to_text()?;
        if let Some(record) = &self.record {
            let known = parse::<T>(self.id.clone(), record)?.value.to_text()?;
            text = with_unknown_members(text, &record.text, &known);
        }
        let (condition, difference) =
            (if_unchanged(self.record.as_ref()), difference::<T>(&self.compared, compared));
        match self.documents.store(self.id, (value, text), condition, difference).await {
            Err(Error::Document { refusal: Exists | NotFound, .. }) => Err(refused::<T>(self.id, Changed)),
            result => result,
        }
    }
}

/// Returns `text` with the members of `previous` that this release does not know. `known` is `previous` as this release
/// writes it.
fn with_unknown_members(text: String, previous: &str, known: &str) -> String {
    let [new, previous, known] = [&*text, previous, known].map(serde_json::from_str::<Members>);
    let (Ok(mut new), Ok(mut unknown), Ok(known)) = (new, previous, known) else { return text };
    unknown.retain(|name, _| !known.contains_key(name) && !new.contains_key(name));
    if unknown.is_empty() {
        return text;
    }
    new.append(&mut unknown);
    Value::Object(new).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_unknown_members_but_not_those_that_it_removes() {
        let merged = |new: &str, previous, known| with_unknown_members(new.to_owned(), previous, known);
        let (previous, known) = (r#"{"a":1,"b":2,"later":[3]}"#, r#"{"a":1,"b":2}"#);
        assert_eq!(merged(r#"{"a":9}"#, previous, known), r#"{"a":9,"later":[3]}"#);
        assert_eq!(merged(r#"{ "b": 1, "a": 9 }"#, known, known), r#"{ "b": 1, "a": 9 }"#, "the exact text");
        assert_eq!(merged("7", "5", "5"), "7");
    }
}
