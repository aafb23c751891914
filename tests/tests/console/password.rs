//! Tests the form in which a user changes her own password.

use tests::console::{personal_token, submit};
use tests::http::Client;
use tests::issuer::last_cookie;
use tests::principal::{DEFAULT_ACCOUNT, allow, create_account, create_user, put_policy};
use tests::raw::HttpResponse;

use crate::console::{form_token, get, node, sign_in};

const NEW: &str = "a new long password";

fn change(cookie: &str, present: &str, new: &str, repeated: &str) -> HttpResponse {
    let fields = [("present", present), ("new", new), ("repeated", repeated), ("token", &form_token(cookie))];
    submit(&node().anonymous(), "/access/password", cookie, &fields)
}

#[test]
fn a_new_password_keeps_this_browser_signed_in_and_ends_the_other_logins() {
    let account = "000000000077";
    create_account(node(), account);
    create_user(node(), DEFAULT_ACCOUNT, "paula");
    for (user, old) in [("paula", "the password of paula"), (&format!("{account}/root"), node().password())] {
        let cookie = sign_in(user, old);
        let (robot, secret) = personal_token(&node().anonymous(), &cookie, "laptop");
        for (present, new, repeated, text) in [
            ("another password", NEW, NEW, "present password is wrong"),
            (old, NEW, "a typing error", "differ"),
            (old, "short", "short", "characters or more"),
        ] {
            let page = change(&cookie, present, new, repeated).assert_status(400).text();
            assert!(page.contains(text) && !page.contains(present) && !page.contains(NEW), "{page}");
        }
        let changed = change(&cookie, old, NEW, NEW);
        let next =
            get(changed.assert_status(303).header("location").expect("a page"), &last_cookie(&changed));
        assert!(next.assert_status(200).text().contains("Your password is changed."));
        get("/access", &cookie).assert_status(303);
        for (user, password, status) in [(user, old, 401), (&robot, &secret, 401), (user, NEW, 200)] {
            Client::basic(node().host(), user, password).get("/v2/").send().assert_status(status);
        }
    }
}

#[test]
fn guesses_of_the_present_password_are_throttled() {
    create_user(node(), DEFAULT_ACCOUNT, "petra");
    let cookie = sign_in("petra", "the password of petra");
    let refused = (0..60)
        .map(|guess| change(&cookie, &format!("guess {guess}"), NEW, NEW).status)
        .find(|status| *status != 400);
    assert_eq!(refused, Some(429));
}

#[test]
fn a_deny_takes_the_form_away() {
    create_user(node(), DEFAULT_ACCOUNT, "pia");
    let cookie = sign_in("pia", "the password of pia");
    assert!(get("/access", &cookie).text().contains("/access/password"));
    put_policy(
        node(),
        DEFAULT_ACCOUNT,
        "user/pia",
        "none",
        &allow("iam:UpdateLoginProfile", "*").replace("Allow", "Deny"),
    );
    assert!(!get("/access", &cookie).text().contains("/access/password"));
    change(&cookie, "the password of pia", NEW, NEW).assert_status(403);
}
