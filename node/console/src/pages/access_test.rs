use super::*;

fn page(check: Option<&AccessCheck>, has_robots: bool) -> String {
    let facts = AccessFacts {
        caller: "arn:aws:iam::000000000000:user/build",
        session_ends_ms: 0,
        check,
        has_robots,
        tokens: TokenFacts::default(),
        can_change_password: false,
        done: None,
        address: &RegistryAddress::new("https://registry.example"),
        now_ms: 0,
    };
    AccessPage::new(Frame::default(), &facts).render().expect("a page")
}

#[test]
fn users_see_no_link_that_fails() {
    assert!(page(None, true).contains("/settings/robots") && !page(None, false).contains("/settings/robots"));
}

#[test]
fn a_denial_comes_with_the_command_that_explains_it() {
    let check = |is_allowed| AccessCheck {
        action: "ecr:PutImage",
        repository: "team/app".to_owned(),
        is_allowed,
        command: "shoal policy test".to_owned(),
    };
    assert!(page(Some(&check(Ok(true))), false).contains("Yes, you may push images: team/app"));
    let html = page(Some(&check(Ok(false))), false);
    assert!(html.contains("No, you may not push images") && html.contains("shoal policy test"), "{html}");
    assert!(html.contains(r#"value="ecr:PutImage" selected"#), "{html}");
    assert!(!page(Some(&check(Err("<b>".to_owned()))), false).contains("<b>"));
}
