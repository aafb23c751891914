//! A field that opens a repository by its name, for users who may not list repositories.

use askama::Template;

use crate::frame::Frame;

#[derive(Template)]
#[template(path = "repository_by_name.html")]
pub struct RepositoryByNamePage {
    pub frame: Frame,
    /// Text in the field.
    pub name: String,
    /// Right that the user needs to list repositories.
    pub needed: String,
    /// Command that shows an administrator why the user lacks that right.
    pub command: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_stays_a_text() {
        let page = RepositoryByNamePage {
            frame: Frame::default(),
            name: "\"><script>1</script>".to_owned(),
            needed: "ecr:DescribeRepositories".to_owned(),
            command: "shoal policy test".to_owned(),
        };
        let html = page.render().expect("a page");
        assert!(!html.contains("<script>1") && html.contains("ecr:DescribeRepositories"), "{html}");
    }
}
