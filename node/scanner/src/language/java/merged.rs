//! Recognizes well-known libraries whose classes were merged into another archive without their `pom.properties`.

use std::collections::BTreeSet;

/// For each library, a class that no other library has. If rows for several names of one library match, the first
/// applies.
const LIBRARIES: [(&str, &str); 22] = [
    ("com/fasterxml/jackson/databind/ObjectMapper", "com.fasterxml.jackson.core:jackson-databind"),
    ("com/thoughtworks/xstream/XStream", "com.thoughtworks.xstream:xstream"),
    ("freemarker/template/Configuration", "org.freemarker:freemarker"),
    ("io/grpc/internal/ServerImpl", "io.grpc:grpc-core"),
    ("org/apache/catalina/startup/Tomcat", "org.apache.tomcat.embed:tomcat-embed-core"),
    ("org/apache/commons/text/StringSubstitutor", "org.apache.commons:commons-text"),
    ("org/apache/kafka/clients/producer/KafkaProducer", "org.apache.kafka:kafka-clients"),
    ("org/apache/logging/log4j/core/LoggerContext", "org.apache.logging.log4j:log4j-core"),
    ("org/apache/xerces/parsers/SAXParser", "xerces:xercesImpl"),
    ("org/bouncycastle/pqc/crypto/frodo/FrodoEngine", "org.bouncycastle:bcprov-jdk18on"),
    ("org/bouncycastle/jce/provider/BouncyCastleProvider", "org.bouncycastle:bcprov-jdk15on"),
    ("org/h2/Driver", "com.h2database:h2"),
    ("org/postgresql/Driver", "org.postgresql:postgresql"),
    ("org/springframework/beans/BeanUtils", "org.springframework:spring-beans"),
    ("org/springframework/boot/SpringApplication", "org.springframework.boot:spring-boot"),
    ("org/springframework/context/ApplicationContext", "org.springframework:spring-context"),
    ("org/springframework/core/SpringVersion", "org.springframework:spring-core"),
    ("org/springframework/security/core/Authentication", "org.springframework.security:spring-security-core"),
    ("org/springframework/web/client/RestTemplate", "org.springframework:spring-web"),
    ("org/springframework/web/reactive/DispatcherHandler", "org.springframework:spring-webflux"),
    ("org/springframework/web/servlet/DispatcherServlet", "org.springframework:spring-webmvc"),
    ("org/yaml/snakeyaml/Yaml", "org.yaml:snakeyaml"),
];

/// Rows of [`LIBRARIES`] whose class an archive has.
#[derive(Default)]
pub(super) struct MergedLibraries(BTreeSet<usize>);

impl MergedLibraries {
    /// Checks an entry of the archive.
    pub(super) fn add(&mut self, entry: &str) {
        let class = entry.strip_suffix(".class");
        self.0.extend(LIBRARIES.iter().position(|(known, _)| Some(*known) == class));
    }

    /// Returns the libraries that are not among the names `listed` for the archive.
    pub(super) fn without(&self, listed: &[String]) -> Vec<&'static str> {
        let mut seen: BTreeSet<&str> = listed.iter().map(|name| library(name)).collect();
        self.0.iter().map(|row| LIBRARIES[*row].1).filter(|name| seen.insert(library(name))).collect()
    }
}

/// Returns one name for the artifacts that have the same classes. Ignores groups, because forks change them.
fn library(name: &str) -> &str {
    match name.rsplit(':').next().unwrap_or(name) {
        artifact if artifact.starts_with("bcprov") => "bcprov",
        "tomcat-catalina" => "tomcat-embed-core",
        artifact => artifact,
    }
}
