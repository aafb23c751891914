//! Driver of the admin API, which the command `shoal` uses.

use anyhow::Context as _;
use serde_json::{Value, json};

use super::transfer::identify;
use super::{ACCOUNT, Session, accepted, elements, region, repository_list, tag_list};
use crate::model::content::Content;
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Operation, Reference, Repo, Rule};

pub(super) fn call(session: &Session, content: &Content, operation: Operation) -> Outcome {
    let (admin, tagged) = (Admin(session), |repo, tag| content.image_name(repo, Reference::Tag(tag)));
    match operation {
        Operation::Copy(repo, tag) => {
            let (registry, to) = (format!("{ACCOUNT}/{}", region(repo)), content.repository(Repo::Prod));
            let copied =
                admin.post("copies", &json!({"registry": registry, "from": tagged(repo, tag), "to": to}))?;
            return identify(content, copied["digest"].as_str().unwrap_or_default()).map(Answer::Image);
        }
        Operation::ListTags(repo) => {
            let list = admin.get(&format!("images?repository={}", content.repository(repo)))?;
            return tag_list(elements(&list["images"]).flat_map(|image| elements(&image["tags"])));
        }
        Operation::ListRepositories => {
            let list = admin.get("repositories?limit=1000")?;
            let names = Vec::from_iter(elements(&list["repositories"]).map(|entry| &entry["name"]));
            return Ok(repository_list(content, &names));
        }
        Operation::Retag(repo, from, to) => {
            admin.post("copies", &json!({"from": tagged(repo, from), "to": tagged(repo, to)}))
        }
        Operation::Delete(repo, reference) => {
            admin.delete(&format!("images?image={}", content.image_name(repo, reference)))
        }
        Operation::Restore(repo, image) => {
            admin.post("images/undo", &json!({"image": content.image_name(repo, Reference::Digest(image))}))
        }
        Operation::Protect(repo, tag) => {
            admin.post("protection", &json!({"target": tagged(repo, tag), "days": 1}))
        }
        Operation::Unprotect(repo, tag) => {
            admin.post("protection", &json!({"target": tagged(repo, tag), "days": 0}))
        }
        Operation::Expire(repo, rule) => admin.apply_rule(&content.repository(repo), rule),
        Operation::DeleteRepository(repo) => {
            admin.delete(&format!("repositories?force=true&name={}", content.repository(repo)))
        }
        _ => unreachable!("the admin API does not offer {operation:?}"),
    }
    .map(|_| Answer::Done)
}

/// Paths are those below `/api/v1/`.
#[derive(Clone, Copy)]
pub(crate) struct Admin<'a>(pub(crate) &'a Session);

impl Admin<'_> {
    pub(crate) fn get(self, path: &str) -> Result<Value, Refusal> {
        self.send("GET", path, None)
    }

    pub(crate) fn post(self, path: &str, document: &Value) -> Result<Value, Refusal> {
        self.send("POST", path, Some(document))
    }

    /// Like [`Admin::post`], for a change that must succeed. If it had to be repeated, it may meet its own effect.
    pub(crate) fn set(self, path: &str, document: &Value) -> anyhow::Result<()> {
        match self.post(path, document) {
            Err(Refusal::NotFound | Refusal::Other(_)) if self.0.has_repeated() => Ok(()),
            result => result.map(drop).with_context(|| format!("{path}: {document}")),
        }
    }

    pub(crate) fn delete(self, path: &str) -> Result<Value, Refusal> {
        self.send("DELETE", path, None)
    }

    fn send(self, method: &str, path: &str, document: Option<&Value>) -> Result<Value, Refusal> {
        let client = self.0.client();
        let mut request = client.request(method, format!("/api/v1/{path}"));
        if let Some(document) = document {
            request = request.header("content-type", "application/json").body(document.to_string());
        }
        let response = accepted(self.0.send(|| request.send()))?;
        Ok(serde_json::from_slice(&response.body).unwrap_or_default())
    }

    fn apply_rule(self, repository: &str, rule: Rule) -> Result<Value, Refusal> {
        let mut selection = match rule {
            Rule::KeepLast => json!({"countType": "imageCountMoreThan", "countNumber": 1}),
            Rule::KeepForADay => {
                json!({"countType": "sinceImagePushed", "countUnit": "days", "countNumber": 1})
            }
        };
        (selection["tagStatus"], selection["tagPatternList"]) = (json!("tagged"), json!(["*"]));
        let policy =
            json!({"rules": [{"rulePriority": 1, "selection": selection, "action": {"type": "expire"}}]});
        let mut request = json!({"repository": repository, "policy": policy.to_string()});
        request["apply"] = self.post("lifecycle", &request)?["id"].take();
        self.post("lifecycle", &request)
    }
}
