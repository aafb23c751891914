//! Maven groups of well-known archives that contain neither a file of Maven nor their group in the manifest.

/// Archives that belong to a group.
struct KnownGroup {
    /// Folder that has most classes of the archive, or a folder above it.
    classes: &'static str,
    /// Start of the artifact's name.
    artifact: &'static str,
    /// First major version that was published in this group. Some projects changed their group.
    since: u64,
    group: &'static str,
}

const fn known(classes: &'static str, artifact: &'static str, since: u64, group: &'static str) -> KnownGroup {
    KnownGroup { classes, artifact, since, group }
}

/// The first matching row is used, so specific rows come first: subfolders before their parent, the newer group before
/// the older one, and longer names before shorter ones.
const KNOWN_GROUPS: [KnownGroup; 135] = [
    // Starters have no classes.
    known("", "spring-boot-starter", 0, "org.springframework.boot"),
    known("antlr", "antlr", 0, "antlr"),
    known("arrow", "arrow-", 0, "io.arrow-kt"),
    known("bsh", "bsh", 0, "org.beanshell"),
    known("co/elastic/clients", "elasticsearch-", 0, "co.elastic.clients"),
    known("com/auth0", "java-jwt", 0, "com.auth0"),
    known("com/auth0", "jwks-rsa", 0, "com.auth0"),
    known("com/fasterxml/jackson", "jackson-module-scala", 0, "com.fasterxml.jackson.module"),
    known("com/github/benmanes", "caffeine", 0, "com.github.ben-manes.caffeine"),
    known("com/google/crypto", "tink", 0, "com.google.crypto.tink"),
    known("com/google/inject", "guice", 0, "com.google.inject"),
    known("com/ibm/db2", "jcc", 0, "com.ibm.db2"),
    known("com/ibm/wsdl", "wsdl4j", 0, "wsdl4j"),
    known("com/jayway/jsonpath", "json-path", 0, "com.jayway.jsonpath"),
    known("com/lmax", "disruptor", 0, "com.lmax"),
    known("com/lowagie", "itext", 0, "com.lowagie"),
    known("com/mchange", "c3p0", 0, "com.mchange"),
    known("com/mchange", "mchange-commons", 0, "com.mchange"),
    known("com/mongodb", "mongo", 0, "org.mongodb"),
    known("com/mysql", "mysql-connector-java", 0, "mysql"),
    known("com/mysql", "mysql-connector-j", 0, "com.mysql"),
    known("com/sun/jna", "jna", 0, "net.java.dev.jna"),
    known("com/sun/mail", "javax.mail", 0, "com.sun.mail"),
    known("com/sun/mail", "mail", 0, "javax.mail"),
    known("dagger", "dagger", 0, "com.google.dagger"),
    known("freemarker", "freemarker", 0, "org.freemarker"),
    known("graphql", "graphql-java", 0, "com.graphql-java"),
    known("groovy", "groovy", 4, "org.apache.groovy"),
    known("groovy", "groovy", 0, "org.codehaus.groovy"),
    known("io/jaegertracing", "jaeger-", 0, "io.jaegertracing"),
    known("io/micronaut/data", "micronaut-data", 0, "io.micronaut.data"),
    known("io/micronaut/security", "micronaut-security", 0, "io.micronaut.security"),
    known("io/opentelemetry/instrumentation", "opentelemetry", 0, "io.opentelemetry.instrumentation"),
    known("io/reactivex", "rxjava", 3, "io.reactivex.rxjava3"),
    known("io/reactivex", "rxjava", 2, "io.reactivex.rxjava2"),
    known("it/unimi/dsi", "fastutil", 0, "it.unimi.dsi"),
    known("javax/inject", "javax.inject", 0, "javax.inject"),
    known("javax/servlet", "jsp-api", 0, "javax.servlet.jsp"),
    known("javax/servlet", "jstl", 0, "javax.servlet"),
    known("javax/servlet", "servlet-api", 0, "javax.servlet"),
    known("javax/transaction", "jta", 0, "javax.transaction"),
    known("javax/xml", "xml-apis", 0, "xml-apis"),
    known("kotlin", "kotlin-", 0, "org.jetbrains.kotlin"),
    known("kotlinx", "kotlinx-", 0, "org.jetbrains.kotlinx"),
    known("liquibase", "liquibase", 0, "org.liquibase"),
    known("lombok", "lombok", 0, "org.projectlombok"),
    known("net/jpountz", "lz4", 0, "org.lz4"),
    known("net/sf/saxon", "Saxon", 0, "net.sf.saxon"),
    known("okhttp3", "logging-interceptor", 0, "com.squareup.okhttp3"),
    known("okhttp3", "mockwebserver", 0, "com.squareup.okhttp3"),
    known("okhttp3", "okhttp", 0, "com.squareup.okhttp3"),
    known("okio", "okio", 0, "com.squareup.okio"),
    known("oracle/jdbc", "ojdbc", 0, "com.oracle.database.jdbc"),
    known("org/antlr", "ST4", 0, "org.antlr"),
    known("org/antlr", "antlr", 0, "org.antlr"),
    known("org/antlr", "stringtemplate", 0, "org.antlr"),
    known("org/aopalliance", "aopalliance", 0, "aopalliance"),
    known("org/apache/batik", "batik", 0, "org.apache.xmlgraphics"),
    known("org/apache/commons", "spring-jcl", 0, "org.springframework"),
    known("org/apache/fop", "fop", 0, "org.apache.xmlgraphics"),
    known("org/apache/groovy", "groovy", 4, "org.apache.groovy"),
    known("org/apache/kafka", "connect-", 0, "org.apache.kafka"),
    known("org/apache/log4j", "log4j", 0, "log4j"),
    known("org/apache/oro", "oro", 0, "oro"),
    known("org/apache/taglibs", "jstl", 0, "javax.servlet"),
    known("org/apache/taglibs", "standard", 0, "taglibs"),
    known("org/apache/thrift", "libthrift", 0, "org.apache.thrift"),
    known("org/apache/tools", "ant", 0, "org.apache.ant"),
    known("org/apache/xalan", "xalan", 0, "xalan"),
    known("org/apache/xerces", "xerces", 0, "xerces"),
    known("org/apache/xml", "xml-resolver", 0, "xml-resolver"),
    known("org/apache/xml", "serializer", 0, "xalan"),
    known("org/apache", "tomcat-embed-", 0, "org.apache.tomcat.embed"),
    known("org/apache", "tomcat-", 0, "org.apache.tomcat"),
    known("org/bouncycastle", "bc", 0, "org.bouncycastle"),
    known("org/bson", "bson", 0, "org.mongodb"),
    known("org/checkerframework", "checker", 0, "org.checkerframework"),
    known("org/codehaus/groovy", "groovy", 4, "org.apache.groovy"),
    known("org/codehaus/groovy", "groovy", 0, "org.codehaus.groovy"),
    known("org/dom4j", "dom4j", 2, "org.dom4j"),
    known("org/dom4j", "dom4j", 0, "dom4j"),
    known("org/eclipse/jdt", "ecj", 0, "org.eclipse.jdt"),
    known("org/elasticsearch/client", "elasticsearch-rest-", 0, "org.elasticsearch.client"),
    known("org/h2", "h2", 0, "com.h2database"),
    known("org/hibernate/search", "hibernate-search", 6, "org.hibernate.search"),
    known("org/hibernate/validator", "hibernate-validator", 6, "org.hibernate.validator"),
    known("org/hibernate", "hibernate-", 6, "org.hibernate.orm"),
    known("org/hibernate", "hibernate-commons-annotations", 0, "org.hibernate.common"),
    known("org/hibernate", "hibernate", 0, "org.hibernate"),
    known("org/jdom", "jdom", 0, "org.jdom"),
    known("org/jdom2", "jdom2", 0, "org.jdom"),
    known("org/jetbrains/annotations", "annotations", 0, "org.jetbrains"),
    known("org/junit/jupiter", "junit-jupiter", 0, "org.junit.jupiter"),
    known("org/junit/platform", "junit-platform", 0, "org.junit.platform"),
    known("org/junit/vintage", "junit-vintage", 0, "org.junit.vintage"),
    known("org/junit", "junit", 0, "junit"),
    known("org/objectweb/asm", "asm", 0, "org.ow2.asm"),
    known("org/openqa/selenium", "selenium-", 0, "org.seleniumhq.selenium"),
    known("org/opensearch/client", "opensearch-java", 0, "org.opensearch.client"),
    known("org/opensearch/client", "opensearch-rest-", 0, "org.opensearch.client"),
    known("org/openxmlformats", "ooxml-schemas", 0, "org.apache.poi"),
    known("org/openxmlformats", "poi-ooxml", 0, "org.apache.poi"),
    known("org/python", "jython", 0, "org.python"),
    known("org/quartz", "quartz", 0, "org.quartz-scheduler"),
    known("org/roaringbitmap", "RoaringBitmap", 0, "org.roaringbitmap"),
    known("org/spockframework", "spock-", 0, "org.spockframework"),
    known("org/springframework/amqp", "spring-", 0, "org.springframework.amqp"),
    known("org/springframework/batch", "spring-batch", 0, "org.springframework.batch"),
    known("org/springframework/boot", "spring-boot", 0, "org.springframework.boot"),
    known("org/springframework/cloud", "spring-cloud", 0, "org.springframework.cloud"),
    known("org/springframework/data", "spring-data", 0, "org.springframework.data"),
    known("org/springframework/graphql", "spring-graphql", 0, "org.springframework.graphql"),
    known("org/springframework/hateoas", "spring-hateoas", 0, "org.springframework.hateoas"),
    known("org/springframework/integration", "spring-integration", 0, "org.springframework.integration"),
    known("org/springframework/kafka", "spring-kafka", 0, "org.springframework.kafka"),
    known("org/springframework/ldap", "spring-ldap", 0, "org.springframework.ldap"),
    known("org/springframework/plugin", "spring-plugin", 0, "org.springframework.plugin"),
    known("org/springframework/restdocs", "spring-restdocs", 0, "org.springframework.restdocs"),
    known("org/springframework/retry", "spring-retry", 0, "org.springframework.retry"),
    known("org/springframework/security", "spring-security", 0, "org.springframework.security"),
    known("org/springframework/session", "spring-session", 0, "org.springframework.session"),
    known("org/springframework/vault", "spring-vault", 0, "org.springframework.vault"),
    known("org/springframework/webflow", "spring-webflow", 0, "org.springframework.webflow"),
    known("org/springframework/ws", "spring-ws", 0, "org.springframework.ws"),
    known("org/springframework", "spring-", 0, "org.springframework"),
    known("org/w3c", "xml-apis", 0, "xml-apis"),
    known("org/xmlpull", "xpp3", 0, "xpp3"),
    known("reactor/netty", "reactor-netty", 0, "io.projectreactor.netty"),
    known("reactor", "reactor-", 0, "io.projectreactor"),
    known("retrofit2", "adapter-", 0, "com.squareup.retrofit2"),
    known("retrofit2", "converter-", 0, "com.squareup.retrofit2"),
    known("retrofit2", "retrofit", 0, "com.squareup.retrofit2"),
    known("rx", "rxjava", 0, "io.reactivex"),
    known("scala", "scala-", 0, "org.scala-lang"),
    known("springfox", "springfox-", 0, "io.springfox"),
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
pub(super) fn known_group<'a>(classes: &str, artifact: &'a str, major_version: u64) -> Option<&'a str> {
    if let Some(component) = artifact.strip_prefix("commons-")
        && is_in(classes, "org/apache/commons")
    {
        return Some(if OLD_COMMONS.contains(&component) { artifact } else { "org.apache.commons" });
    }
    let is_match = |known: &&KnownGroup| {
        is_in(classes, known.classes) && artifact.starts_with(known.artifact) && major_version >= known.since
    };
    KNOWN_GROUPS.iter().find(is_match).map(|known| known.group)
}

/// Returns whether a folder is another one or lies below it.
pub(super) fn is_in(folder: &str, parent: &str) -> bool {
    folder.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
