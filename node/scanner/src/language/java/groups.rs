//! Maven groups of well-known archives that have no `pom.properties` and do not name their group in the manifest.

use super::group_table::{KNOWN_GROUPS, KnownGroup};

/// Groups that each contain all modules of one project. The classes lie in the folder that the group spells, and the
/// modules' names begin with the group's last part, as in `io.grpc:grpc-netty`.
const PROJECT_GROUPS: &[&str] = &[
    "ch.qos.logback",
    "com.clickhouse",
    "com.hazelcast",
    "com.linecorp.armeria",
    "com.palantir.javapoet",
    "com.squareup.moshi",
    "com.squareup.wire",
    "com.tngtech.archunit",
    "io.github.resilience4j",
    "io.grpc",
    "io.javalin",
    "io.kotest",
    "io.ktor",
    "io.micrometer",
    "io.minio",
    "io.mockk",
    "io.netty",
    "io.opencensus",
    "io.opentelemetry",
    "io.perfmark",
    "io.rsocket",
    "io.sentry",
    "io.temporal",
    "io.vavr",
    "io.vertx",
    "org.aspectj",
    "org.assertj",
    "org.conscrypt",
    "org.ehcache",
    "org.ejml",
    "org.elasticsearch",
    "org.hamcrest",
    "org.hsqldb",
    "org.http4k",
    "org.jacoco",
    "org.jooq",
    "org.jspecify",
    "org.lwjgl",
    "org.mockito",
    "org.opensaml",
    "org.opensearch",
    "org.postgresql",
    "org.robolectric",
    "org.slf4j",
    "org.testcontainers",
    "org.testng",
    "org.thymeleaf",
    "software.amazon.smithy",
];

/// Modules of the Spring Framework. Each other project of Spring has a group of its own.
const SPRING_MODULES: [&str; 21] = [
    "aop",
    "aspects",
    "beans",
    "context",
    "core",
    "dao",
    "expression",
    "instrument",
    "jdbc",
    "jms",
    "messaging",
    "mock",
    "orm",
    "oxm",
    "r2dbc",
    "test",
    "tx",
    "web",
    "webflux",
    "webmvc",
    "websocket",
];

/// Artifacts of Apache Commons whose group is their own name. The group of all others is `org.apache.commons`.
const OLD_COMMONS: [&str; 20] = [
    "beanutils",
    "chain",
    "cli",
    "codec",
    "collections",
    "configuration",
    "daemon",
    "dbcp",
    "dbutils",
    "digester",
    "discovery",
    "el",
    "fileupload",
    "httpclient",
    "io",
    "jxpath",
    "lang",
    "logging",
    "net",
    "pool",
];

/// Returns the group of a well-known archive. `classes` is the folder that has most of its classes.
pub(super) fn known_group(classes: &str, artifact: &str, major_version: u64) -> Option<String> {
    if let Some(component) = artifact.strip_prefix("commons-")
        && is_in(classes, "org/apache/commons")
    {
        let group = if OLD_COMMONS.contains(&component) { artifact } else { "org.apache.commons" };
        return Some(group.to_owned());
    }
    let is_match = |known: &&KnownGroup| {
        is_in(classes, known.classes) && artifact.starts_with(known.artifact) && major_version >= known.since
    };
    let listed = KNOWN_GROUPS.iter().find(is_match).map(|known| known.group);
    listed
        .or_else(|| project_group(classes, artifact))
        .map(str::to_owned)
        .or_else(|| spring_group(classes, artifact))
}

fn project_group(classes: &str, artifact: &str) -> Option<&'static str> {
    PROJECT_GROUPS.iter().copied().find(|group| {
        group.rsplit('.').next().is_some_and(|project| artifact.starts_with(project))
            && is_in(classes, &group.replace('.', "/"))
    })
}

fn spring_group(classes: &str, artifact: &str) -> Option<String> {
    let folder = classes.strip_prefix("org/springframework/")?;
    let module = artifact.strip_prefix("spring-")?.split('-').next()?;
    if SPRING_MODULES.contains(&module) {
        return Some("org.springframework".to_owned());
    }
    (module == folder).then(|| format!("org.springframework.{module}"))
}

/// Returns whether `folder` is `parent` or lies below it.
pub(super) fn is_in(folder: &str, parent: &str) -> bool {
    folder.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
