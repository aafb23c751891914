//! Checks, stores and tests the settings of exports.

use cluster::StateReader;
use cluster_core::record::Job;
use proto::admin::setting::Difference;
use proto::grant::GrantPattern;
use proto::identity::RegistryId;
use proto::integration::{Export, ImageFilter};
use proto::name::RepositoryName;
use proto::settings::DocumentId;

use super::exporter::Exporter;
use crate::documents::{Edit, Field, Fields, Format, Setting, field};
use crate::integrations::{
    BoxError, FILTER_FIELDS, IntegrationId, IntegrationSettings, MAX_INTEGRATIONS, Manager, check_credential,
    check_registry,
};
use crate::{Control, Error, Result};

const EXPORT_FIELDS: &[Field] = &[
    field("target", "/url"),
    field("prefix", "/prefix"),
    field("credential", "/credential"),
    field("rate", "/rate").shown_as(Format::Rate),
    field("deletes", "/deletes"),
];

impl Setting for Export {
    const NOUN: &'static str = "export";
    const MAX_COUNT: usize = MAX_INTEGRATIONS;
    const FIELDS: Fields = &[EXPORT_FIELDS, FILTER_FIELDS];
}

impl IntegrationSettings for Export {
    type Stored = Self;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Export;

    fn selection(&mut self) -> &mut ImageFilter {
        &mut self.selection
    }

    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()> {
        check_registry(&self.url)?;
        self.selection.check().map_err(Error::invalid)?;
        if !self.prefix.is_empty() {
            self.prefix.parse::<RepositoryName>().map_err(Error::invalid)?;
        }
        check_credential(reader, registry, self.credential.as_deref(), &self.url)
    }

    async fn from_stored(_: &Control, _: IntegrationId<'_>, stored: Self) -> Self {
        stored
    }

    async fn store(
        self,
        _: &Manager<'_>,
        edit: &Edit<'_, Self>,
        _: Option<GrantPattern>,
    ) -> Result<(Difference, Option<String>)> {
        Ok((edit.store(self).await?.difference, None))
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(exporter) = Exporter::find(&control.upstreams, registry, name).await? else {
            return Ok(None);
        };
        Ok(Some(exporter.test().await?))
    }
}
