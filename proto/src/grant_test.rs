use super::*;
use crate::policy::{Extensions, Policy, PolicyKind};

fn account(id: &str) -> AccountId {
    id.parse().expect("an account")
}

fn grant(right: Right, repositories: &str) -> Grant {
    let repositories = repositories.parse().expect("a pattern");
    Grant { right, repositories, owner: account("000000000000") }
}

#[test]
fn a_grant_is_a_policy_that_iam_accepts_and_people_can_read() {
    let pull = grant(Right::Pull, "team/*");
    let text = pull.add_to(None, None).expect("a policy");
    let text = grant(Right::Pull, "other").add_to(Some(&text), None).expect("a policy");
    let text = grant(Right::Delete, "old/*").add_to(Some(&text), None).expect("a policy");
    let text = grant(Right::Admin, "own/*").add_to(Some(&text), None).expect("a policy");
    assert!(Policy::parse(text.as_bytes(), PolicyKind::Identity, Extensions::Allowed).is_ok(), "{text}");
    let shown: Vec<String> = Grant::all_in(&text, None).iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["pull team/*", "pull other", "delete old/*", "admin own/*"]);
    assert_eq!(pull.add_to(Some(&text), None).as_deref(), Ok(text.as_str()), "once is enough");
}

#[test]
fn what_was_granted_last_is_revoked_first_until_nothing_is_left() {
    let (pull, push) = (grant(Right::Pull, "team/*"), grant(Right::Push, "team/*"));
    let both = push.add_to(Some(&pull.add_to(None, None).expect("a policy")), None).expect("a policy");
    let one = push.remove_from(&both, None).expect("readable").expect("it was granted");
    assert_eq!(Grant::all_in(&one, None), std::slice::from_ref(&pull));
    assert_eq!(push.remove_from(&one, None), Ok(None));
    assert_eq!(pull.remove_from(&one, None), Ok(Some(String::new())));
}

#[test]
fn statements_of_people_stay_as_they_are() {
    let own = r#"{"Version":"2012-10-17","Statement":{"Sid":"GrantPull","Effect":"Deny","Action":"ecr:PutImage","Resource":"*"}}"#;
    let pull = grant(Right::Pull, "team/*");
    let text = pull.add_to(Some(own), None).expect("a policy");
    assert!(Policy::parse(text.as_bytes(), PolicyKind::Identity, Extensions::Allowed).is_ok(), "{text}");
    let left = pull.remove_from(&text, None).expect("readable").expect("it was granted");
    assert!(left.contains("Deny"), "{left}");
    assert_eq!(pull.add_to(Some("{"), None), Err(UnreadablePolicy));
}

#[test]
fn another_account_is_named_in_the_registrys_policy() {
    let [one, other] = ["111122223333", "444455556666"].map(account).map(Grantee::Account);
    let pull = grant(Right::Pull, "team/*");
    let text = pull.add_to(None, Some(&one)).expect("a policy");
    let text = pull.add_to(Some(&text), Some(&other)).expect("a policy");
    assert!(Policy::parse(text.as_bytes(), PolicyKind::Registry, Extensions::Refused).is_ok(), "{text}");
    let left = pull.remove_from(&text, Some(&one)).expect("readable").expect("it was granted");
    assert_eq!((Grant::all_in(&left, Some(&one)).len(), Grant::all_in(&left, Some(&other)).len()), (0, 1));
}

#[test]
fn only_the_grants_to_all_apply_in_other_regions() {
    let (pull, other) = (grant(Right::Pull, "base/*"), Grantee::Account(account("111122223333")));
    let to_account = pull.add_to(None, Some(&other)).expect("a policy");
    assert_eq!(policy_for_all_regions(&to_account, &pull.owner), None);
    for group in Grantee::groups(&pull.owner) {
        let text = pull.add_to(Some(&to_account), Some(&group)).expect("a policy");
        assert!(Policy::parse(text.as_bytes(), PolicyKind::Registry, Extensions::Refused).is_ok(), "{text}");
        let holders = |text: &str| {
            let all = Grantee::all_in(text, &pull.owner).into_iter();
            Vec::from_iter(all.filter(|to| Grant::all_in(text, Some(to)) == [pull.clone()]))
        };
        assert_eq!(holders(&text), [group.clone(), other.clone()]);
        assert_eq!(holders(&policy_for_all_regions(&text, &pull.owner).expect("a policy")), [group]);
        let by_hand = text.replace("GrantPullAll", "Open");
        assert_eq!(policy_for_all_regions(&by_hand, &pull.owner), None);
        assert_eq!([&text, &by_hand].map(|text| has_only_grants(text, &pull.owner)), [true, false]);
    }
}

#[test]
fn words_in_the_wrong_place_are_refused() {
    for text in ["policy.json", "Pull", ""] {
        assert_eq!(text.parse::<Right>(), Err(RightError), "{text}");
    }
    for text in ["", "Team/app", "team/app:v1", "a b", "team/\"*"] {
        assert_eq!(text.parse::<GrantPattern>(), Err(GrantPatternError::Character), "{text}");
    }
    for text in ["team/", "/team", "/"] {
        assert_eq!(text.parse::<GrantPattern>(), Err(GrantPatternError::Slash), "{text}");
    }
}
