//! One image with its layers, its configuration and its related images.

use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Cause, Expiry};
use cluster_core::state;
use cluster_core::state::image::{Image, Threat, keep_reasons};
use macros::boxed;
use proto::admin::images::{
    AboutImage, AttachedArtifact, ImageConfiguration, ImageDetails, ImageQuery, LayerInfo, PlatformImage,
};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::manifest::Manifest;
use serde::{Deserialize, Deserializer};
use store::configuration::configuration_of;
use store::keep_settings;
use store::stored_manifest::stored_manifest;

use super::about::{Texts, about};
use super::helm_chart;
use super::info::ImageReader;
use super::list::is_refused;
use crate::names::{AuthorizedImage, find_image};
use crate::{Control, Error, Result};

/// Maximum number of attached artifacts, and of indexes, in the response.
const MAX_RELATED: usize = 100;

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: ImageQuery) -> Result<ImageDetails> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::BatchGetImage, query.registry.as_deref(), &query.image).await?;
    let shows_authors = actor.is_of_account(&repository);
    let (mut details, manifest) =
        tokio::task::block_in_place(|| from_state(control, &repository, &digest, shows_authors))?;
    let mut texts = vec![manifest.annotations.clone()];
    if let Some(raw) = read_configuration(control, &repository, &manifest).await {
        let steps = raw.history.iter().filter(|step| !step.empty_layer);
        for (layer, step) in details.layers.iter_mut().zip(steps) {
            layer.created_by = step.created_by.clone();
        }
        texts.push(raw.config.labels.clone());
        details.configuration = Some(raw.into());
    }
    if helm_chart::is_chart(&manifest) {
        // The values are in a layer.
        let may_read_layers = details.image.recalled.is_none()
            && actor.may(Ecr::GetDownloadUrlForLayer, &repository)?
            && is_refused(control, &repository, &digest).await == Some(false);
        let (chart, of_chart) =
            helm_chart::read(control, &repository, &manifest, may_read_layers).await.unzip();
        details.chart = chart;
        texts.extend(of_chart);
    }
    texts.extend(texts_of_platform(control, &repository, &details.images).await.unwrap_or_default());
    details.about = about(&texts);
    Ok(details)
}

async fn read_configuration(
    control: &Control,
    repository: &RepositoryId,
    manifest: &Manifest,
) -> Option<RawConfiguration> {
    let digest = configuration_of(manifest)?;
    serde_json::from_slice(&store::configuration::configuration(&control.store, repository, digest).await?)
        .ok()
}

/// Returns the annotations and labels of the first stored image of an index. Most builders describe only the platforms.
async fn texts_of_platform(
    control: &Control,
    repository: &RepositoryId,
    images: &[PlatformImage],
) -> Option<[Texts; 2]> {
    let digest = images.iter().find(|image| image.size_bytes.is_some())?.digest.parse().ok()?;
    let manifest = stored_manifest(&control.store, repository, &digest).ok()??.parse().ok()?;
    let labels = read_configuration(control, repository, &manifest).await.map(|raw| raw.config.labels);
    Some([manifest.annotations, labels.unwrap_or_default()])
}

/// Reads everything except the configuration, which is a blob.
fn from_state(
    control: &Control,
    repository: &RepositoryId,
    digest: &Digest,
    shows_authors: bool,
) -> Result<(ImageDetails, Manifest)> {
    let reader = &control.metadata.read_local()?;
    let image = state::image::image(reader, repository, digest)?.ok_or(Error::NoImage)?;
    let content = state::manifest::manifest_content(reader, repository, digest)?.ok_or(Error::NoImage)?;
    let manifest = Manifest::parse(Some(&image.manifest.media_type), &content);
    let manifest = manifest.map_err(|_| store::RegistryError::Unexpected)?;
    let images = ImageReader::new(reader, repository, control.store.recalls(), shows_authors)?;
    let mut platform_images = Vec::new();
    if image.manifest.is_index() {
        for platform_image in images.images_of_index(digest, image.manifest.size)? {
            let record = state::manifest::manifest(reader, repository, &platform_image.digest)?;
            let size = record.map(|record| state::image::size(reader, repository, &record)).transpose()?;
            let digest = platform_image.digest.to_string();
            platform_images.push(PlatformImage {
                platform: platform_image.platform,
                digest,
                size_bytes: size,
            });
        }
    }
    let tags = state::tag::tags_of_manifest(reader, repository, digest)?;
    let attached = state::referrer::referrers(reader, repository, digest, None, None, MAX_RELATED)?;
    let attached = attached.items.into_iter().map(|(digest, record)| AttachedArtifact {
        digest: digest.to_string(),
        artifact_type: record.artifact_type,
    });
    let indexes = state::image::manifests_containing(reader, repository, digest, MAX_RELATED)?;
    let layers = manifest.blobs.iter().skip(1).map(|layer| LayerInfo {
        digest: layer.digest.to_string(),
        media_type: layer.media_type.clone(),
        size_bytes: layer.size,
        created_by: None,
    });
    let details = ImageDetails {
        registry: repository.registry.to_string(),
        repository: repository.name.to_string(),
        image: images.info(digest, &image, &tags)?,
        images: platform_images,
        layers: layers.collect(),
        configuration: None,
        chart: None,
        about: AboutImage::default(),
        attached: attached.collect(),
        indexes: indexes.iter().map(ToString::to_string).collect(),
        source: shows_authors.then(|| image.source().to_string()),
        kept_because: if shows_authors {
            kept_because(reader, repository, digest, &image)?
        } else {
            Vec::new()
        },
    };
    Ok((details, manifest))
}

fn kept_because(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
    image: &Image,
) -> Result<Vec<String>> {
    let cause = if image.source().is_cache() { Cause::Eviction } else { Cause::Rule(Expiry::default()) };
    let settings = keep_settings(reader, repository)?;
    let level = cluster_core::format_level::NEXT;
    let threat = Threat { repository, cause: &cause, removal: &Removal::Delete, settings: &settings, level };
    Ok(keep_reasons(reader, threat, digest)?.iter().map(ToString::to_string).collect())
}

/// Configuration of a container image (OCI image specification, config.md). Members that a builder omits or sets to
/// `null` count as empty.
#[derive(Deserialize)]
struct RawConfiguration {
    created: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    config: RawExecution,
    #[serde(default, deserialize_with = "or_default")]
    history: Vec<BuildStep>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RawExecution {
    #[serde(deserialize_with = "or_default")]
    entrypoint: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    cmd: Vec<String>,
    working_dir: Option<String>,
    user: Option<String>,
    #[serde(deserialize_with = "or_default")]
    exposed_ports: BTreeMap<String, serde::de::IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    volumes: BTreeMap<String, serde::de::IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    env: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct BuildStep {
    created_by: Option<String>,
    #[serde(default)]
    empty_layer: bool,
}

fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl From<RawConfiguration> for ImageConfiguration {
    fn from(raw: RawConfiguration) -> Self {
        let RawConfiguration { created, config, .. } = raw;
        let is_set = |text: &String| !text.is_empty();
        Self {
            entrypoint: config.entrypoint,
            command: config.cmd,
            working_directory: config.working_dir.filter(is_set),
            user: config.user.filter(is_set),
            ports: config.exposed_ports.into_keys().collect(),
            volumes: config.volumes.into_keys().collect(),
            environment: config.env,
            labels: config.labels,
            created,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(text: &str) -> ImageConfiguration {
        serde_json::from_str::<RawConfiguration>(text).unwrap().into()
    }

    #[test]
    fn a_configuration_is_read_whatever_the_builder_left_out() {
        let full = configuration(
            r#"{"created":"2026-01-02T03:04:05Z","architecture":"amd64","os":"linux","config":{"User":"1000",
            "Entrypoint":["/app/server"],"Cmd":["--port","8080"],"ExposedPorts":{"8080/tcp":{}},"Env":["A=b"],
            "Labels":{"k":"v"},"WorkingDir":"/app","Volumes":{"/data":{}}},"history":[{"created_by":"COPY . ."}]}"#,
        );
        assert_eq!((full.user.as_deref(), full.working_directory.as_deref()), (Some("1000"), Some("/app")));
        assert_eq!(
            (full.entrypoint, full.command),
            (vec!["/app/server".into()], vec!["--port".into(), "8080".into()])
        );
        assert_eq!((full.ports, full.volumes), (vec!["8080/tcp".to_owned()], vec!["/data".to_owned()]));
        for text in [
            "{}",
            r#"{"config":null,"history":null}"#,
            r#"{"config":{"Cmd":null,"Env":null,"ExposedPorts":null,"Labels":null,"User":""}}"#,
        ] {
            assert_eq!(configuration(text), ImageConfiguration::default(), "{text}");
        }
    }
}
