//! The ways to sign in, and the question whether `shoal login` may act as the user.

use askama::Template;

use crate::frame::Frame;

#[derive(Template)]
#[template(path = "sign_in.html")]
pub struct SignInPage {
    pub frame: Frame,
    pub title: &'static str,
    /// Names of providers, with the addresses at which their sign-ins begin.
    pub providers: Vec<(String, String)>,
    /// Path to open after the sign-in.
    pub destination: String,
    /// Name from an earlier attempt.
    pub user: String,
    /// Why the earlier attempt failed.
    pub problem: Option<String>,
    /// Claims of a person who was not let in.
    pub claims: Option<String>,
    /// Command with which an administrator lets that person in.
    pub command: Option<String>,
}

impl Default for SignInPage {
    fn default() -> Self {
        let (frame, providers, destination, user) = Default::default();
        Self {
            frame,
            title: "Sign in",
            providers,
            destination,
            user,
            problem: None,
            claims: None,
            command: None,
        }
    }
}

#[derive(Template)]
#[template(path = "authorize.html")]
pub struct AuthorizePage {
    pub frame: Frame,
    /// Whether the command runs on another computer, so that the user must paste the code.
    pub is_pasted: bool,
    /// `None`: the user has not agreed yet.
    pub code: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_the_browser_stay_texts() {
        let page = SignInPage {
            destination: "/\"><script>1</script>".to_owned(),
            user: "' onfocus='alert(1)".to_owned(),
            problem: Some("<b>".to_owned()),
            claims: Some("<b>".to_owned()),
            ..SignInPage::default()
        };
        let html = page.render().expect("a page");
        assert!(
            !html.contains("<script>1") && !html.contains("<b>") && !html.contains("' onfocus"),
            "{html}"
        );
        assert!(!html.contains("Sign out"), "visitors see no navigation");
    }
}
