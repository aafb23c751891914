//! Macros that implement [`WireField`](super::WireField) for structs and enums.

/// Implements `WireField` with one expression for each direction. The second one returns `None` for an invalid field.
macro_rules! wire_field {
    ($own:ty as $wire:ty: |$value:ident| $to_wire:expr, |$field:ident| $from_wire:expr) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<$wire> for $own {
                fn to_wire(&self) -> $wire {
                    let $value = self;
                    $to_wire
                }

                fn from_wire($field: $wire, name: &'static str) -> Result<Self, WireError> {
                    let value: Option<Self> = $from_wire;
                    value.ok_or(WireError::InvalidField(name))
                }
            }
        };
    };
}

/// Converts a struct to and from a message with the same fields. Fields after the semicolon have another name in the
/// message: `field = name_in_message`. Each field in `split` is stored as two fields of the message.
macro_rules! message {
    ($own:ty = $message:ident {
        $($field:ident),* $(,)?
        $(; $($renamed:ident = $name:ident),+ $(,)?)?
    } $(split { $($split:ident = ($first:ident, $second:ident)),+ })?) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<wire::$message> for $own {
                fn to_wire(&self) -> wire::$message {
                    $($(let ($first, $second) = WireField::to_wire(&self.$split);)+)?
                    wire::$message {
                        $($field: WireField::to_wire(&self.$field),)*
                        $($($name: WireField::to_wire(&self.$renamed),)+)?
                        $($($first, $second,)+)?
                    }
                }

                fn from_wire(message: wire::$message, _: &'static str) -> Result<Self, WireError> {
                    $($(
                        let $split = (message.$first, message.$second);
                        let $split = WireField::from_wire($split, stringify!($split))?;
                    )+)?
                    Ok(Self {
                        $($field: WireField::from_wire(message.$field, stringify!($field))?,)*
                        $($($renamed: WireField::from_wire(message.$name, stringify!($renamed))?,)+)?
                        $($($split,)+)?
                    })
                }
            }
        };

        $crate::codec::required!($own = $message);
    };
}

/// Converts a message that is a required field of another message.
macro_rules! required {
    ($own:ty = $message:ident) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<Option<wire::$message>> for $own {
                fn to_wire(&self) -> Option<wire::$message> {
                    Some(WireField::to_wire(self))
                }

                fn from_wire(message: Option<wire::$message>, name: &'static str) -> Result<Self, WireError> {
                    WireField::from_wire(message.ok_or(WireError::InvalidField(name))?, name)
                }
            }
        };
    };
}

/// Converts a value that is encoded as two fields to and from a message with only these fields.
macro_rules! pair {
    ($own:ty = $message:ident { $first:ident, $second:ident }) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<wire::$message> for $own {
                fn to_wire(&self) -> wire::$message {
                    let ($first, $second) = WireField::to_wire(self);
                    wire::$message { $first, $second }
                }

                fn from_wire(message: wire::$message, name: &'static str) -> Result<Self, WireError> {
                    WireField::from_wire((message.$first, message.$second), name)
                }
            }
        };
    };
}

/// Converts an enum to and from a `oneof`. Each line has a variant and its counterpart, with the same names for their
/// values. `in` names a message that has only this `oneof`. Variants that do not fit this form need a match arm in both
/// `to_wire` and `from_wire`.
macro_rules! oneof {
    ($own:ident = $oneof:ident $(in $message:ident)? {
        $($variant:ident $({ $($field:ident),* })? $(($($value:ident),+))? = $kind:ident $content:tt),* $(,)?
    } $(to_wire { $($own_arm:pat => $to_wire:expr),+ $(,)? }
        from_wire { $($wire_arm:pat => $from_wire:expr),+ $(,)? })?) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<Option<$oneof>> for $own {
                fn to_wire(&self) -> Option<$oneof> {
                    Some(match self {
                        $(Self::$variant $({ $($field),* })? $(($($value),+))? => {
                            $($(let $field = WireField::to_wire($field);)*)?
                            $($(let $value = WireField::to_wire($value);)+)?
                            $oneof::$kind $content
                        })*
                        $($($own_arm => $to_wire,)+)?
                    })
                }

                fn from_wire(kind: Option<$oneof>, _: &'static str) -> Result<Self, WireError> {
                    Ok(match kind.ok_or(WireError::UnknownKind)? {
                        $($oneof::$kind $content => {
                            $($(let $field = WireField::from_wire($field, stringify!($field))?;)*)?
                            $($(let $value = WireField::from_wire($value, stringify!($value))?;)+)?
                            Self::$variant $({ $($field),* })? $(($($value),+))?
                        })*
                        $($($wire_arm => $from_wire,)+)?
                        #[allow(unreachable_patterns, reason = "some enums have all kinds of the message")]
                        _ => return Err(WireError::UnknownKind),
                    })
                }
            }

            $(impl WireField<wire::$message> for $own {
                fn to_wire(&self) -> wire::$message {
                    wire::$message { kind: WireField::to_wire(self) }
                }

                fn from_wire(message: wire::$message, name: &'static str) -> Result<Self, WireError> {
                    WireField::from_wire(message.kind, name)
                }
            })?
        };
    };
}

/// Converts an enum to and from a number or a flag.
macro_rules! choice {
    ($own:ty: $wire:ty => { $($variant:ident = $value:literal),+ $(,)? }) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            impl WireField<$wire> for $own {
                fn to_wire(&self) -> $wire {
                    match self {
                        $(Self::$variant => $value,)+
                    }
                }

                fn from_wire(value: $wire, name: &'static str) -> Result<Self, WireError> {
                    match value {
                        $($value => Ok(Self::$variant),)+
                        #[allow(unreachable_patterns, reason = "a flag has no other value")]
                        _ => Err(WireError::InvalidField(name)),
                    }
                }
            }
        };
    };
    ($own:ty: $wire:ty, $other_wire:ty => $variants:tt) => {
        $crate::codec::choice!($own: $wire => $variants);
        $crate::codec::choice!($own: $other_wire => $variants);
    };
}

/// Stores `None` as the number 0.
macro_rules! optional_number {
    ($own:ty: $($wire:ty),+) => {
        const _: () = {
            use $crate::codec::{WireError, WireField};

            $(impl WireField<$wire> for Option<$own> {
                fn to_wire(&self) -> $wire {
                    self.as_ref().map_or(0, WireField::to_wire)
                }

                fn from_wire(number: $wire, name: &'static str) -> Result<Self, WireError> {
                    if number == 0 { Ok(None) } else { WireField::from_wire(number, name).map(Some) }
                }
            })+
        };
    };
}

pub(crate) use {choice, message, oneof, optional_number, pair, required, wire_field};
