//! Changes a document on the basis of what it is now, without losing the change of another request.

use cluster::documents::Replacing;
use cluster_core::record::DocumentRecord;
use proto::admin::setting::{SettingUpdate, ShownSetting};
use proto::settings::DocumentId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Documents, Setting, Stored, difference, fields, parse, patch, retry};
use crate::{Error, Result};

/// A document as it was read. It is replaced only if it is still the same.
pub struct Edit<'a, T> {
    documents: &'a Documents<'a>,
    pub(crate) id: &'a DocumentId,
    record: Option<DocumentRecord>,
    pub(crate) present: Option<T>,
    /// [`Setting::compared`] of `present`, or null. A kind with encrypted fields puts their plain text here.
    pub(crate) compared: Value,
}

impl Documents<'_> {
    pub(crate) async fn edit<'a, T: Setting>(&'a self, id: &'a DocumentId) -> Result<Edit<'a, T>> {
        let record = self.record::<T>(id).await?;
        let present = record.as_ref().map(|record| parse::<T>(id.clone(), record)).transpose()?;
        let present = present.map(|stored| stored.value);
        let compared = present.as_ref().map(|present| present.compared(id)).unwrap_or_default();
        Ok(Edit { documents: self, id, record, present, compared })
    }

    /// Like [`cluster::documents::Documents::update`], with the checks and the audit entry of a setting.
    pub(crate) async fn update<T: Setting>(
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

impl<T: Setting> Edit<'_, T> {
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
        patch::parse(T::FIELDS, &self.compared, &settings)
    }

    /// Replaces the document. Members that only a newer release knows are kept.
    pub(crate) async fn store(&self, value: T) -> Result<Stored<T>> {
        let compared = value.compared(self.id);
        self.store_as(value, &compared).await
    }

    /// Like [`Self::store`], for a value with encrypted fields. `compared` has their plain text.
    pub(crate) async fn store_as(&self, value: T, compared: &Value) -> Result<Stored<T>> {
        let difference = difference::<T>(&self.compared, compared);
        self.documents.store(self.id, value, Replacing::AsRead(self.record.as_ref()), difference).await
    }
}
