//! Commands for docker, helm and oras that users copy from the pages. They contain the address at which the browser
//! reached the registry.

use proto::host::is_loopback;

use crate::frame::Frame;

/// Address of a registry, as `scheme://host`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryAddress {
    host: String,
    is_https: bool,
}

/// Commands and the docker setting for a first push, for `first_push.html`.
pub(crate) struct FirstPush {
    /// Address of the page that makes a token, for a user who has no password for docker.
    pub(crate) token_page: Option<String>,
    pub(crate) commands: Vec<String>,
    /// `false`: the commands only log in.
    pub(crate) has_push: bool,
    pub(crate) docker_setting: Option<String>,
}

impl RegistryAddress {
    /// Reads `scheme://host`, with an optional port.
    pub fn new(url: &str) -> Self {
        let (scheme, host) = url.split_once("://").unwrap_or(("https", url));
        let (is_https, mut host) = (scheme == "https", host.to_owned());
        // Docker takes the first part of an image name for a host only if it contains `.` or `:`, or is `localhost`.
        if !host.contains(['.', ':']) && host != "localhost" {
            host += if is_https { ":443" } else { ":80" };
        }
        Self { host, is_https }
    }

    pub fn login(&self, user: &str) -> String {
        format!("docker login {} --username {}", quote(&self.host), quote(user))
    }

    /// Returns the command with which the signed-in user logs docker in with her password, if she used one.
    pub(crate) fn own_login(&self, frame: &Frame) -> Option<String> {
        frame.user.as_deref().filter(|_| !frame.is_of_provider).map(|user| self.login(user))
    }

    /// Returns the command that logs docker in through the browser.
    pub(crate) fn browser_login(&self) -> String {
        let scheme = if self.is_https { "https" } else { "http" };
        format!("shoal login {}", quote(&format!("{scheme}://{}", self.host)))
    }

    /// Returns the commands that push a local image.
    pub fn push(&self, image: &str) -> [String; 2] {
        let target = quote(&format!("{}/{image}", self.host));
        let local = image.rsplit('/').next().unwrap_or(image);
        [format!("docker tag {} {target}", quote(local)), format!("docker push {target}")]
    }

    pub(crate) fn first_push(&self, frame: &Frame) -> FirstPush {
        let push = frame.example_repository.iter().flat_map(|name| self.push(&format!("{name}:v1")));
        let commands = self.own_login(frame).into_iter().chain(push).collect();
        FirstPush {
            token_page: frame.is_of_provider.then(|| frame.page("/access")),
            commands,
            has_push: frame.example_repository.is_some(),
            docker_setting: self.docker_setting(),
        }
    }

    /// Returns the command that pulls an image, a Helm chart or another artifact. `image` is `repository:tag` or
    /// `repository@digest`.
    pub fn pull(&self, image: &str, artifact_type: Option<&str>) -> String {
        let source = format!("{}/{image}", self.host);
        // Docker has no option for plain HTTP, but a setting: see `docker_setting`.
        let plain = if self.is_https { "" } else { " --plain-http" };
        match artifact_type {
            None => format!("docker pull {}", quote(&source)),
            Some(kind) if kind.starts_with("application/vnd.cncf.helm.") => match image.rsplit_once(':') {
                // Helm takes the tag as a version, in which `+` stands for the `_` of the tag.
                Some((name, tag)) if !image.contains('@') => {
                    format!(
                        "helm pull{plain} {} --version {}",
                        quote(&format!("oci://{}/{name}", self.host)),
                        quote(&tag.replace('_', "+"))
                    )
                }
                _ => format!("helm pull{plain} {}", quote(&format!("oci://{source}"))),
            },
            Some(_) => format!("oras pull{plain} {}", quote(&source)),
        }
    }

    /// Returns the setting for `/etc/docker/daemon.json` that lets Docker use plain HTTP with this address. `None`: the
    /// address uses https or is on this machine, so Docker needs no setting.
    pub fn docker_setting(&self) -> Option<String> {
        let is_needed = !self.is_https && !is_loopback(&self.host);
        is_needed.then(|| format!(r#"{{ "insecure-registries": ["{}"] }}"#, self.host))
    }
}

/// Quotes a text, if needed, so that a shell reads it as one word.
pub fn quote(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._/:@+=,%".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn commands_name_the_address_in_use() {
        let address = RegistryAddress::new("https://registry.example:5000");
        assert_eq!(address.login("build"), "docker login registry.example:5000 --username build");
        let [tag, push] = address.push("team/app:v1");
        assert_eq!(tag, "docker tag app:v1 registry.example:5000/team/app:v1");
        assert_eq!(push, "docker push registry.example:5000/team/app:v1");
        assert_eq!(address.pull("app:v1", None), "docker pull registry.example:5000/app:v1");
        let chart = Some("application/vnd.cncf.helm.config.v1+json");
        assert_eq!(address.pull("app:1.0", chart), "helm pull oci://registry.example:5000/app --version 1.0");
        assert_eq!(address.pull("app:v1", Some("text/x")), "oras pull registry.example:5000/app:v1");
        let plain = RegistryAddress::new("http://a:5000");
        assert_eq!(
            plain.pull("app:1.0_b7", chart),
            "helm pull --plain-http oci://a:5000/app --version 1.0+b7"
        );
        assert_eq!(plain.pull("app:v1", Some("text/x")), "oras pull --plain-http a:5000/app:v1");
        assert_eq!(
            RegistryAddress::new("http://[::1]:5000").pull("a:1", None),
            "docker pull '[::1]:5000/a:1'"
        );
    }

    /// Runs a command in a shell and returns the words that docker, helm or oras gets.
    fn words_in_shell(command: &str) -> Vec<String> {
        let programs =
            r#"docker() { printf '%s\n' "$@"; }; helm() { docker "$@"; }; oras() { docker "$@"; }"#;
        let output = Command::new("sh").args(["-c", &format!("{programs}; {command}")]).output();
        let output = String::from_utf8(output.expect("a shell").stdout).expect("a text");
        output.lines().map(str::to_owned).collect()
    }

    #[test]
    fn every_command_can_be_pasted_into_a_shell() {
        for (url, host) in [
            ("http://127.0.0.1:5000", "127.0.0.1:5000"),
            ("https://registry.example", "registry.example"),
            ("http://[2001:db8::1]:5000", "[2001:db8::1]:5000"),
            ("https://000000000001.dkr.ecr.eu-west-1.example", "000000000001.dkr.ecr.eu-west-1.example"),
            // Without a port, docker would take these names as parts of an image name.
            ("https://registry", "registry:443"),
            ("http://registry", "registry:80"),
        ] {
            let (address, image) = (RegistryAddress::new(url), format!("{host}/team/app:v1"));
            assert_eq!(words_in_shell(&address.login("a'b $c")), ["login", host, "--username", "a'b $c"]);
            let [tag, push] = address.push("team/app:v1");
            assert_eq!(words_in_shell(&tag), ["tag", "app:v1", &image]);
            assert_eq!(words_in_shell(&push), ["push", &image]);
            assert_eq!(words_in_shell(&address.pull("team/app:v1", None)), ["pull", &image]);
            let artifact = words_in_shell(&address.pull("team/app:v1", Some("text/x")));
            assert_eq!(artifact.last(), Some(&image));
            let chart = address.pull("team/app:v1", Some("application/vnd.cncf.helm.config.v1+json"));
            assert!(words_in_shell(&chart).contains(&format!("oci://{host}/team/app")), "{chart}");
        }
    }

    #[test]
    fn only_http_to_another_machine_needs_a_setting() {
        let setting = |url| RegistryAddress::new(url).docker_setting();
        for url in ["https://a", "http://127.0.0.1:5000", "http://localhost:5000", "http://[::1]:5000"] {
            assert_eq!(setting(url), None, "{url}");
        }
        for url in ["http://localhost.example.com", "http://127.example.com:5000"] {
            assert!(setting(url).is_some(), "{url}");
        }
        assert_eq!(setting("http://a:5000").as_deref(), Some(r#"{ "insecure-registries": ["a:5000"] }"#));
    }

    #[test]
    fn no_text_leaves_its_word() {
        assert_eq!(quote("a b"), "'a b'");
        assert_eq!(quote("';reboot;'"), r"''\'';reboot;'\'''");
        assert_eq!(quote(""), "''");
    }
}
