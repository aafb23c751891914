"""The images that are compared: for each name the layers, from the lowest to the highest."""

from layers import Layer, archive, changed, database, debian, java, moved, npm, programs, python, unpacked

DATA = "scanner/tests/data"
STATUS = "var/lib/dpkg/status"

debian11, debian12, debian13, sid = (Layer(debian, (suite,)) for suite in ("bullseye", "bookworm", "trixie", "sid"))
alpine = Layer(archive, (f"{DATA}/alpine-3.20.3.tar.gz",))
almalinux = Layer(archive, (f"{DATA}/synthetic-almalinux8-rpm-sqlite.tar.gz",))


def installed(*packages: str) -> list[Layer]:
    """Debian 12 with packages in a second layer, as after `RUN apt-get install`."""
    return [debian12, Layer(debian, ("bookworm", *packages))]


def change(*changes: str) -> Layer:
    return Layer(changed, changes)


def libuuid(system: str, version: str, path: str) -> list[Layer]:
    return [Layer(database, (system, version, path, f"{DATA}/rpm-bdb-libuuid.Packages.gz"))]


web_server = installed("nginx-light", "openssh-client", "curl")
flask = Layer(python, ("flask==2.2.5", "requests==2.31.0", "sqlalchemy==2.0.20"))
django = Layer(python, ("django==3.2.20", "pillow==10.0.0"))
express = Layer(npm, ("express@4.18.2", "lodash@4.17.21", "mongoose@7.4.0"))
spring = Layer(java, ("org.springframework.boot:spring-boot-starter-web:2.7.14", "org.postgresql:postgresql:42.6.0"))
log4j = Layer(java, ("org.apache.logging.log4j:log4j-core:2.14.1", "org.bouncycastle:bcprov-jdk15on:1.70"))
gems = Layer(unpacked, ("ruby-rack", "ruby-sinatra", "ruby-nokogiri", "ruby-mustermann", "ruby-tilt", "ruby-i18n"))
regctl = Layer(programs, ("regctl",))

IMAGES: dict[str, list[Layer]] = {
    # Systems of Debian, with the packages of other languages that it distributes.
    "debian-11": [debian11],
    "debian-12": [debian12],
    "debian-13": [debian13],
    "debian-sid": [sid],
    "debian-web-server": web_server,
    "debian-python": installed("python3-django", "python3-requests", "python3-flask"),
    "debian-ruby": installed("ruby-sinatra", "ruby-nokogiri", "bundler"),
    "debian-node": installed("node-express", "node-lodash"),
    "debian-java": installed("libtomcat10-java", "libspring-web-java", "liblog4j2-java", "libbcprov-java"),
    "debian-php": installed("icinga-php-library", "icinga-php-thirdparty", "php-symfony-console"),
    "debian-go-rust": installed("restic", "gh", "fzf", "ripgrep", "bat"),
    # Package databases that a later layer deletes, moves or links.
    "database-deleted": [debian12, change("-var/lib/dpkg")],
    "database-status-deleted": [debian12, change(f"-{STATUS}")],
    "database-hidden": [debian12, change("*var/lib/dpkg")],
    "database-emptied": [debian12, change(STATUS)],
    "database-deleted-and-back": [debian12, change("-var/lib/dpkg"), Layer(moved, (debian12, "var/lib/dpkg", ""))],
    "database-moved": [debian12, Layer(moved, (debian12, "var/lib/dpkg", "usr/lib/sysimage/dpkg"))],
    "database-folder-linked": [debian12, Layer(moved, (debian12, "var/lib/dpkg", "usr/lib/dpkg-db")),
                               change("var/lib/dpkg>../../usr/lib/dpkg-db")],
    "database-file-linked": [debian12, Layer(moved, (debian12, STATUS, "usr/share/status")),
                             change(f"{STATUS}>/usr/share/status")],
    "database-of-lower-layer": [*web_server, Layer(moved, (debian12, STATUS, ""))],
    "release-deleted": [debian12, change("-etc/os-release", "-usr/lib/os-release")],
    "files-deleted": [*web_server, change("-usr/share", "-usr/bin/curl", "-usr/sbin/nginx")],
    # Package databases of other systems.
    "distroless": [Layer(archive, (f"{DATA}/debian-12.15-distroless-style.tar.gz",))],
    "distroless-python": [Layer(archive, (f"{DATA}/debian-12.15-distroless-style.tar.gz",)), flask],
    "alpine-3.9": [Layer(database, ("alpine", "3.9.0", "lib/apk/db/installed",
                                    "advisories/tests/real/alpine-3.9.installed.gz"))],
    "alpine-3.20": [alpine],
    "alpine-edge": [Layer(archive, (f"{DATA}/alpine-edge-20240923.tar.gz",))],
    "alpine-node": [alpine, express],
    "alpine-go": [alpine, regctl],
    "almalinux-8": [almalinux],
    "almalinux-java": [almalinux, log4j],
    "rocky-8": libuuid("rocky", "8.9", "var/lib/rpm/Packages"),
    "centos-8": libuuid("centos", "8", "usr/lib/sysimage/rpm/Packages"),
    # Python
    "python-flask": [debian12, flask],
    "python-django": [debian13, django],
    "python-aws": [Layer(python, ("awscli==1.29.20", "ansible-core==2.15.3"))],
    "python-dotnet-java": [Layer(python, ("pythonnet==3.0.1", "tabula-py==1.4.1"))],
    "python-replaced": [flask, Layer(python, ("flask==3.0.0", "requests==2.32.0"))],
    "python-updated": [flask, change("*usr/local/lib/python3.11/site-packages"), Layer(python, ("flask==3.0.0",))],
    "python-moved": [flask, Layer(moved, (flask, "usr/local/lib/python3.11/site-packages", "opt/app/packages"))],
    # Node.js
    "node-express": [debian12, express],
    "node-tools": [Layer(npm, ("typescript@5.1.6", "eslint@8.47.0", "jest@29.6.2"))],
    "node-bundles": [Layer(npm, ("npm@9.8.1", "yarn@1.22.19", "jquery@3.3.1"))],
    "node-go": [Layer(npm, ("esbuild@0.17.19", "turbo-linux-64@1.2.16"))],
    "node-dotnet": [Layer(npm, ("@microsoft.azure/autorest.modeler@2.3.47",))],
    "node-modules-deleted": [express, change("-app/node_modules")],
    "node-lock-file-alone": [Layer(moved, (express, "app/package-lock.json", "srv/package-lock.json"))],
    # Java
    "java-spring": [debian12, spring],
    "java-log4j": [log4j],
    "java-shaded": [Layer(java, ("com.github.tomakehurst:wiremock-standalone:2.27.2",
                                 "org.apache.hadoop:hadoop-client-api:3.3.6"))],
    "java-enterprise": [Layer(java, ("org.apache.tomcat.embed:tomcat-embed-jasper:9.0.78", "xerces:xercesImpl:2.12.2",
                                     "org.hibernate:hibernate-core:5.6.15.Final",
                                     "org.apache.cxf:cxf-rt-frontend-jaxws:3.5.6"))],
    # Programs and other languages
    "go-regctl": [regctl],
    "go-helm": [Layer(programs, ("helm",))],
    "go-many": [debian13, Layer(programs, ("oras", "regctl", "docker-credential-ecr-login"))],
    "rust-with-list": [Layer(python, ("uv==0.13.15",))],
    "rust-without-list": [Layer(programs, ("cargo-deb",))],
    "ruby-gems": [gems],
    "ruby-gems-on-debian": [debian12, gems],
    "php-composer": [Layer(unpacked, ("icinga-php-library", "icinga-php-thirdparty"))],
    "all": [debian12, flask, express, spring, regctl],
}
