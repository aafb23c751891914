//! Parses Basic credentials. The user name, or else the form of the password, tells which kind of password or
//! token it is.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_core::state::principal::robot_token::TokenId;
use proto::oidc::is_sign_in_token;

use crate::secret::Secret;
use crate::{login, robot};

/// User name of authorization tokens, which `aws ecr get-login-password` prints.
pub const AWS_USER: &str = "AWS";
/// User name with which Docker's credential helpers store a refresh token.
const REFRESH_TOKEN_USER: &str = "<token>";

/// A kind of password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PasswordKind {
    /// The password of a user or of an account's root.
    User,
    /// The secret of the robot token with this id.
    RobotToken(TokenId),
    /// The secret of a robot that has kept its name from Harbor.
    AdoptedRobot,
    AuthorizationToken,
    RefreshToken,
    SignInToken,
    /// A provider token, with the user name `role/NAME`.
    ProviderToken,
}

impl PasswordKind {
    /// Returns the kind of password without checking it.
    pub(super) fn of(user: &str, password: &str) -> Self {
        match user {
            AWS_USER => Self::AuthorizationToken,
            REFRESH_TOKEN_USER => Self::RefreshToken,
            _ if is_sign_in_token(password) => Self::SignInToken,
            _ if login::role_of(user).is_some() => Self::ProviderToken,
            _ if robot::is_adoptable(user) => Self::AdoptedRobot,
            _ => robot::id_from_user_name(user).map_or(Self::User, Self::RobotToken),
        }
    }
}

/// Parses Basic credentials (RFC 7617) into user name and password.
pub fn parse_basic(credentials: &str) -> Option<(String, Secret)> {
    let decoded = String::from_utf8(STANDARD.decode(credentials.trim()).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    (!user.is_empty() && !password.is_empty()).then(|| (user.to_owned(), Secret::new(password.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_name_says_what_the_password_is() {
        let robot = format!("robot${}", "ab".repeat(16));
        for (user, kind) in [
            ("AWS", PasswordKind::AuthorizationToken),
            ("<token>", PasswordKind::RefreshToken),
            (robot.as_str(), PasswordKind::RobotToken([0xab; 16])),
            ("root", PasswordKind::User),
            ("000000000001/AWS", PasswordKind::User),
            ("aws", PasswordKind::User),
            ("robot$", PasswordKind::User),
            ("AKIAIOSFODNN7EXAMPLE", PasswordKind::User),
            ("", PasswordKind::User),
        ] {
            assert_eq!(PasswordKind::of(user, "shoal_2026"), kind, "{user}");
        }
        for user in ["role/ci", "000000000001/role/ci"] {
            assert_eq!(PasswordKind::of(user, "eyJ.a.b"), PasswordKind::ProviderToken);
            assert_eq!(PasswordKind::of(user, "shoal_eyJ.a.b"), PasswordKind::SignInToken);
        }
    }
}
