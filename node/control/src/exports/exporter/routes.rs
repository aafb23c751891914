//! Asks `cluster_core::state::image::order` what an export sends now, and with which routes.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::Step;
use cluster_core::state::StateResult;
use cluster_core::state::image::order::{Destination, Outgoing, Sender};
use proto::image_manifests::ImageManifest;
use proto::import::author_name;
use proto::name::RepositoryName;
use proto::route::{Place, Route};
use store::RegistryError;

use super::{ExportError, Exporter};

impl Exporter<'_> {
    pub(super) async fn outgoing(
        &self,
        repository: &RepositoryId,
        there: &RepositoryName,
        manifests: &[ImageManifest],
    ) -> Result<Vec<Outgoing>, ExportError> {
        let is_passed_on = |all: &Vec<Outgoing>| {
            all.iter()
                .any(|one| one.route.is_passed_on() || one.tags.iter().any(|(_, route)| route.is_passed_on()))
        };
        self.decide((repository, there), |sender| sender.image(manifests), is_passed_on).await
    }

    pub(super) async fn deletion_route(
        &self,
        step: &Step,
        there: &RepositoryName,
    ) -> Result<Option<Route>, ExportError> {
        let is_passed_on = |route: &Option<Route>| route.as_ref().is_some_and(Route::is_passed_on);
        self.decide((step.repository(), there), |sender| step.deletion_route(sender), is_passed_on).await
    }

    /// Asks the target who it is only if something has come from elsewhere. Most exports never need that request.
    async fn decide<T>(
        &self,
        (repository, there): (&RepositoryId, &RepositoryName),
        ask: impl Fn(&Sender<'_, StateReader>) -> StateResult<T, StateReader>,
        is_passed_on: impl Fn(&T) -> bool,
    ) -> Result<T, ExportError> {
        let decide = |place| {
            let to = Destination { place, import_author: Some(author_name(&self.export.url)) };
            let reader = self.upstreams.store().metadata().read_local()?;
            Ok::<_, RegistryError>(tokio::task::block_in_place(|| {
                ask(&Sender::new(&reader, repository, &to)?)
            })?)
        };
        let decided = decide(None)?;
        if !is_passed_on(&decided) {
            return Ok(decided);
        }
        let mark = self.target_mark.get_or_try_init(|| self.remote.mark()).await;
        let mark = mark.map_err(|error| self.export_error(error))?;
        Ok(decide(mark.as_ref().map(|mark| Place::new(mark, there)))?)
    }
}
