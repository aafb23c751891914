//! The step that checks a team's robot. It works whatever has happened to Alice, who made it, and within its team only.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::model::api::admin::Admin;
use crate::model::api::{FOREIGN_REPOSITORY, Login};
use crate::model::content::Content;
use crate::model::model::Model;
use crate::model::step::{Api, Call, Node, Operation, Repo, User};
use crate::model::world::World;

/// Lets Alice, who has `admin` at the start of a case, make a robot for her repository.
pub(crate) fn create(world: &World, content: &Content, alice: &Login) -> Result<Login> {
    let grants = json!([{"right": "pull", "repositories": content.repository(Repo::Team)}]);
    let call = json!({"call": "CreateRobotToken", "name": "ci", "grants": grants});
    let robot = Admin(&world.session(Node::Full(0), alice)).post("iam", &call)?;
    ensure!(robot["team"].is_string(), "the robot has no team");
    let text = |name| robot[name].as_str().map(str::to_owned).context("no login");
    Ok(Login { name: text("user")?, password: text("password")?, key: alice.key.clone() })
}

/// Lets root give the robot a new login. `node` refuses the old one.
pub(crate) fn replace(world: &World, content: &Content, robot: &mut Login, node: Node) -> Result<()> {
    let call = json!({"call": "ReplaceRobotToken", "id": robot.name.trim_start_matches("robot$")});
    let new = Admin(&world.session(Node::Full(0), world.root_login())).post("iam", &call)?;
    world.settle()?;
    let (session, path) =
        (world.session(node, robot), format!("/v2/{}/tags/list", content.repository(Repo::Team)));
    let old = session.send(|| session.client().get(&path).send());
    ensure!(old.status == 401, "{} for the replaced login", old.status);
    let text = |name| new[name].as_str().map(str::to_owned).context("no login");
    (robot.name, robot.password) = (text("user")?, text("password")?);
    Ok(())
}

pub(crate) fn works_within_its_team(
    world: &World,
    (model, content): (&Model, &Content),
    robot: &Login,
    node: Node,
) -> Result<()> {
    let (session, operation) = (world.session(node, robot), Operation::ListTags(Repo::Team));
    for api in [Api::Oci, Api::OciToken] {
        let (outcome, allowed) = (
            session.call(content, api, operation),
            model.outcomes(Call { operation, user: User::Root, api, node }),
        );
        ensure!(allowed.contains(&outcome), "{outcome:?}, but the model allows only {allowed:?}");
    }
    let foreign = session.send(|| session.client().get(format!("/v2/{FOREIGN_REPOSITORY}/tags/list")).send());
    ensure!(foreign.status == 403, "{} for the repository of others", foreign.status);
    Ok(())
}
