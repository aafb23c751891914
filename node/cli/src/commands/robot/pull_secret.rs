//! The login of a robot as a pull secret of Kubernetes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::admin::iam::RobotToken;
use serde_json::{Map, Value, json};

/// Checks a registry's host, with an optional port. The kubelet takes `*` for one part of a name.
pub(super) fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]*".contains(&byte);
    let is_host = !text.is_empty() && text.bytes().all(is_plain);
    is_host
        .then(|| text.to_owned())
        .ok_or("write the host as in the name of an image, such as registry.example:5000")
}

/// Returns the Secret with which pods pull from `hosts` as the robot.
pub(super) fn secret(robot: &str, hosts: &[String], token: &RobotToken) -> Value {
    let RobotToken { user, password, .. } = token;
    let login = json!({ "username": user, "password": password, "auth": STANDARD.encode(format!("{user}:{password}")) });
    let auths: Map<String, Value> = hosts.iter().map(|host| (host.clone(), login.clone())).collect();
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": object_name(robot) },
        "type": "kubernetes.io/dockerconfigjson",
        "data": { ".dockerconfigjson": STANDARD.encode(json!({ "auths": auths }).to_string()) },
    })
}

/// Returns a name that Kubernetes accepts: small letters and digits, with `-` between them.
fn object_name(robot: &str) -> String {
    let words =
        robot.split(|character: char| !character.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    if name.is_empty() { "shoal".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_robot_gives_a_name_that_kubernetes_accepts() {
        assert_eq!(["ci", "Team_A.pull-", "_"].map(object_name), ["ci", "team-a-pull", "shoal"]);
    }
}
