//! Helpers for texts with a grammar, such as names and ids.

/// Defines a newtype of `String`. With a condition, it also implements `FromStr`, which refuses texts that do not meet
/// the condition. Without one, the caller of the macro must implement `FromStr`.
macro_rules! text_type {
    ($(#[$doc:meta])* $name:ident if $condition:expr, else $error:ident $(::$variant:ident)?) => {
        $crate::text::text_type! {
            $(#[$doc])*
            $name
        }

        impl std::str::FromStr for $name {
            type Err = $error;

            fn from_str(text: &str) -> Result<Self, $error> {
                let is_valid: fn(&str) -> bool = $condition;
                if is_valid(text) { Ok(Self(text.to_owned())) } else { Err($error $(::$variant)?) }
            }
        }
    };
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
        pub struct $name(String);

        impl $name {
            /// Returns the text unchanged.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{:?}", self.0)
            }
        }

        $crate::text::serialize_as_text!($name);
    };
}
pub(crate) use text_type;

/// Implements `Serialize` with `Display`, and `Deserialize` with `FromStr`. Its JSON schema is that of a string.
macro_rules! serialize_as_text {
    ($name:ident) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                <String as schemars::JsonSchema>::json_schema(generator)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}
pub(crate) use serialize_as_text;

/// Returns whether the text has 1 to `max` bytes, all of them allowed.
pub(crate) fn consists_of(text: &str, max: usize, is_allowed: impl Fn(u8) -> bool) -> bool {
    (1..=max).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// Limits the length of a client's text that an error message repeats.
pub(crate) fn shorten(text: &str) -> String {
    text.chars().take(128).collect()
}
