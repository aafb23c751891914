use super::*;

/// Archives from Maven Central that do not contain their own `pom.properties`.
const ARCHIVES: &str = include_str!("../testdata/java-archives.tsv");

const FIELDS: [&str; 5] = [
    "Implementation-Title",
    "Implementation-Vendor-Id",
    "Implementation-Version",
    "Bundle-SymbolicName",
    "Bundle-Version",
];

fn identified(file: &str, manifest: &str, classes: &str) -> String {
    let manifest = Manifest::parse(manifest, classes);
    let artifact = identify(ArchiveName::parse(file), &manifest, classes, &GroupPaths::default());
    artifact.map(|artifact| format!("{} {}", artifact.full_name(), artifact.version)).unwrap_or_default()
}

#[test]
fn real_archives_have_their_group() {
    let mut unknown = Vec::new();
    for line in ARCHIVES.lines() {
        let mut columns = line.split('\t');
        let [package, version, classes] = [(); 3].map(|()| columns.next().expect("a column"));
        let fields = FIELDS.iter().zip(columns).map(|(field, value)| format!("{field}: {value}\n"));
        let manifest = fields.collect::<Vec<_>>().concat();
        let (_, artifact) = package.split_once(':').expect("a group");
        let found = identified(&format!("{artifact}-{version}.jar"), &manifest, classes);
        if found.contains(':') {
            assert_eq!(found, format!("{package} {version}"));
        } else {
            unknown.push(package);
        }
    }
    assert_eq!(unknown, ["com.apollographql.apollo:apollo-api-jvm"]);
}

#[test]
fn names_are_split_before_the_version() {
    for (file, artifact, version) in [
        ("spring-core-5.3.4.RELEASE.jar", "spring-core", "5.3.4.RELEASE"),
        ("akka-actor_2.13-2.6.20.jar", "akka-actor_2.13", "2.6.20"),
        ("log4j-1.2-api-2.17.1.jar", "log4j-1.2-api", "2.17.1"),
        ("opentelemetry-aws-sdk-2.2-2.32.0-alpha.jar", "opentelemetry-aws-sdk-2.2", "2.32.0-alpha"),
        ("iceberg-spark-4.1_2.13-1.12.0.jar", "iceberg-spark-4.1_2.13", "1.12.0"),
        ("postgresql-9.4-1201-jdbc41.jar", "postgresql", "9.4-1201-jdbc41"),
        ("symbol-processing-1.9.0-1.0.13.jar", "symbol-processing", "1.9.0-1.0.13"),
        ("org.eclipse.osgi_3.18.0.jar", "org.eclipse.osgi", "3.18.0"),
        ("h2.jar", "h2", ""),
        ("-1.jar", "-1", ""),
        ("", "", ""),
    ] {
        let name = ArchiveName::parse(file);
        assert_eq!((name.artifact, name.version), (artifact, version), "{file}");
    }
}

#[test]
fn renamed_archives_are_identified_by_their_manifest() {
    let manifest = "Implementation-Title: spring-beans\nImplementation-Version: 5.2.19.RELEASE\n";
    let spring = "org.springframework:spring-beans 5.2.19.RELEASE";
    assert_eq!(identified("app.jar", manifest, "org/springframework/beans"), spring);
    let quarkus = "org.springframework.spring-beans-5.2.19.RELEASE.jar";
    assert_eq!(identified(quarkus, "", "org/springframework/beans"), spring);
    let manifest = "Manifest-Version: 1.0\n\nName: org/xml/sax/\nImplementation-Version: 2.0.2\n\n\
        Name: org/apache/xerces/impl/\nImplementation-Version: 2.12.2 build 1\n";
    assert_eq!(identified("xercesImpl.jar", manifest, "org/apache/xerces"), "xerces:xercesImpl 2.12.2");
}

#[test]
fn build_tools_leave_the_group_in_the_manifest() {
    for (file, manifest, expected) in [
        (
            "cats-kernel_3-2.13.0.jar",
            "Implementation-Vendor-Id: org.typelevel",
            "org.typelevel:cats-kernel_3 2.13.0",
        ),
        ("pprint_2.13-0.9.6.jar", "Implementation-Vendor: com.lihaoyi", "com.lihaoyi:pprint_2.13 0.9.6"),
        (
            "org.eclipse.core.jobs-3.jar",
            "Bundle-SymbolicName: org.eclipse.core.jobs",
            "org.eclipse.core.jobs 3",
        ),
        ("a-b-1.jar", "Automatic-Module-Name: io.c.d.a_b", "io.c.d:a-b 1"),
        ("a-1.jar", "Automatic-Module-Name: io.c.a\nImplementation-Vendor: example.com", "a 1"),
    ] {
        assert_eq!(identified(file, manifest, "x"), expected);
    }
}

#[test]
fn starters_of_spring_boot_have_a_group_without_classes() {
    let expected = "org.springframework.boot:spring-boot-starter-web 2.7.14";
    assert_eq!(identified("spring-boot-starter-web-2.7.14.jar", "", ""), expected);
}

#[test]
fn the_program_tomcat_has_short_names() {
    let manifest = |bundle| {
        format!(
            "Implementation-Title: Apache Tomcat\nImplementation-Version: 9.0.1\nBundle-SymbolicName: {bundle}\n"
        )
    };
    for (file, bundle, expected) in [
        ("catalina.jar", "org.apache.tomcat-catalina", "org.apache.tomcat:tomcat-catalina 9.0.1"),
        ("servlet-api.jar", "org.apache.tomcat-servlet-api", "org.apache.tomcat:tomcat-servlet-api 9.0.1"),
        ("catalina.jar", "", "org.apache.tomcat:tomcat-catalina 9.0.1"),
        (
            "tomcat-embed-el-9.0.1.jar",
            "org.apache.tomcat-embed-jasper-el",
            "org.apache.tomcat.embed:tomcat-embed-el 9.0.1",
        ),
    ] {
        assert_eq!(identified(file, &manifest(bundle), "org/apache/catalina"), expected, "{file}");
    }
}

#[test]
fn an_archive_keeps_the_artifact_name_that_advisories_use() {
    let quarkus = identified("com.github.junrar.junrar-7.4.0.jar", "", "com/github/junrar");
    assert_eq!(quarkus, "com.github.junrar:junrar 7.4.0");
    let manifest = "Implementation-Title: Cart API\nImplementation-Version: 1.2\n";
    assert_eq!(identified("cart-api.jar", manifest, "org/cart/api"), "cart-api 1.2");
}

#[test]
fn applications_get_no_group_of_a_library() {
    let title = "Implementation-Title: shop\nImplementation-Version: 1.0\n";
    assert_eq!(identified("shop-1.0.jar", title, "org/springframework/boot"), "shop 1.0");
    assert_eq!(identified("shop.jar", title, "org/apache/kafka"), "shop 1.0");
    assert_eq!(identified("shop-1.0.jar", "", "shop/web"), "shop 1.0");
}

#[test]
fn folders_give_a_group_only_if_no_other_is_as_likely() {
    for (file, classes, expected) in [
        ("cart-core-1.jar", "org/cart/api", "org.cart:cart-core 1"),
        ("cart-1.jar", "org/cart", "org.cart:cart 1"),
        ("lucene-core-1.jar", "org/apache/lucene", "org.apache.lucene:lucene-core 1"),
        ("palantir-java-format-1.jar", "com/palantir/javaformat", "palantir-java-format 1"),
        ("pkl-codegen-kotlin-1.jar", "org/pkl/codegen", "pkl-codegen-kotlin 1"),
        ("json-lib-1.jar", "net/sf/json", "json-lib 1"),
        ("cart-1.jar", "shop/cart", "cart 1"),
        ("cartography-1.jar", "org/cart", "cartography 1"),
    ] {
        assert_eq!(identified(file, "", classes), expected);
    }
}

#[test]
fn modules_of_known_projects_have_their_group() {
    for (name, classes, group) in [
        ("grpc-netty", "io/grpc/netty", "io.grpc:"),
        ("grpc-context", "", "io.grpc:"),
        ("grpc-spring-boot-starter", "", ""),
        ("grpc-client-spring", "net/devh/boot", ""),
        ("mockito-kotlin", "org/mockito/kotlin", "org.mockito.kotlin:"),
        ("spring-tx", "org/springframework/transaction", "org.springframework:"),
        ("spring-shell-core", "org/springframework/shell", "org.springframework.shell:"),
        ("spring-xml", "org/springframework/xml", "org.springframework.ws:"),
        ("spring-cart", "org/springframework/web", ""),
        ("hibernate-core", "org/hibernate/boot", "org.hibernate.orm:"),
        ("hibernate-commons-annotations", "org/hibernate/annotations", "org.hibernate.common:"),
    ] {
        let manifest = format!("Implementation-Title: {name}\n");
        assert_eq!(identified(&format!("{name}-6.jar"), &manifest, classes), format!("{group}{name} 6"));
    }
}

#[test]
fn a_module_that_spells_the_name_gives_the_group() {
    for (module, expected) in [
        ("me.ahoo.cosid.zookeeper", "me.ahoo.cosid:cosid-zookeeper 1"),
        ("me.cosid.zookeeper", "cosid-zookeeper 1"),
        ("io.github.ahoo.cosid.zookeeper", "cosid-zookeeper 1"),
        ("me.ahoo.cosid.core", "cosid-zookeeper 1"),
    ] {
        let manifest = format!("Automatic-Module-Name: {module}\n");
        assert_eq!(identified("cosid-zookeeper-1.jar", &manifest, "x"), expected);
    }
}

#[test]
fn sbt_writes_the_group_as_vendor_and_as_its_id() {
    let found = |vendor: &str| {
        let manifest = format!("Implementation-Vendor-Id: ch.epfl.scala\nImplementation-Vendor: {vendor}\n");
        identified("scalafix-interfaces-1.jar", &manifest, "scalafix/interfaces")
    };
    assert_eq!(found("ch.epfl.scala"), "ch.epfl.scala:scalafix-interfaces 1");
    assert_eq!(found("EPFL"), "scalafix-interfaces 1");
}

#[test]
fn a_group_in_the_file_name_is_confirmed_by_the_classes() {
    assert_eq!(identified("org.cart.cart-api-1.jar", "", "org/cart/api"), "org.cart:cart-api 1");
    assert_eq!(identified("org.cart.cart-api-1.jar", "", "org/shop/api"), "org.cart.cart-api 1");
    assert_eq!(identified("org.cart.api-1.jar", "", "org/cart/api"), "org.cart.api 1");
}

#[test]
fn modules_of_scala_are_not_in_the_group_of_its_library() {
    let manifest = "Implementation-Vendor-Id: org.scala-lang.modules\n";
    let expected = "org.scala-lang.modules:scala-swing_3 3.0.0";
    assert_eq!(identified("scala-swing_3-3.0.0.jar", manifest, "scala/swing"), expected);
}
