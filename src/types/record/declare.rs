//! Macros that declare stored and logged types. Each type is declared once, with its tags, and its encoding is
//! generated from that.
//!
//! ```text
//! record! {
//!     /// A lock on a file.
//!     pub struct Lock as "lock" {
//!         pub owner: UserId = 1,
//!         pub kind: LockKind = choice,              a oneof: each variant of `LockKind` has its own tag
//!         pub note: Option<String> = 4 since SCHEMA_2,
//!     }
//! }
//! ```
//!
//! Tags must ascend, which is checked at compile time, and are never reused. A field added later names its first schema
//! with `since`. In older data it decodes as its type's default (`None`, 0 or empty), so the type needs one. `choice!`
//! declares an enum encoded as exactly one field, and `numbered!` an enum encoded as a number.

/// Declares a struct that is encoded as tagged fields.
#[macro_export]
macro_rules! record {
    ($(#[$meta:meta])* $vis:vis struct $name:ident as $what:literal {
        $($(#[$fmeta:meta])* $fvis:vis $field:ident : $type:ty = $tag:tt $(since $since:expr)?),* $(,)?
    }) => {
        $(#[$meta])*
        $vis struct $name {
            $($(#[$fmeta])* $fvis $field: $type,)*
        }

        $crate::record::declare::message! { $name as $what, self, out, fields:
            { $($(#[$fmeta])* { $crate::record::declare::field!(@write self.$field, out, $tag $(, $since)?); })* }
            { Ok(Self { $($(#[$fmeta])* $field: $crate::record::declare::field!(@read fields, $tag $(, $since)?)?,)* }) }
        }

        #[allow(unused_doc_comments, reason = "a field is used with all its attributes")]
        const _: () = $crate::record::declare::ascending(
            &[$($(#[$fmeta])* $crate::record::declare::field!(@tag $type, $tag)),*]
        );
    };
}

/// Declares a newtype that is encoded as a message with one field.
#[macro_export]
macro_rules! single {
    ($(#[$meta:meta])* $vis:vis struct $name:ident($fvis:vis $type:ty) as $what:literal) => {
        $(#[$meta])*
        $vis struct $name($fvis $type);

        $crate::record::declare::message! { $name as $what, self, out, fields:
            { $crate::record::RecordField::write(&self.0, 1, out) }
            { $crate::record::RecordField::read(1, fields).map(Self) }
        }
    };
}

/// One field of a `record!`.
#[macro_export]
macro_rules! field {
    (@write $value:expr, $out:ident, choice) => {
        $crate::record::RecordEnum::write_choice(&$value, $out)
    };
    (@write $value:expr, $out:ident, $tag:literal) => {
        $crate::record::RecordField::write(&$value, $tag, $out)
    };
    (@write $value:expr, $out:ident, $tag:literal, $since:expr) => {
        if !$crate::record::RecordField::is_absent(&$value) {
            $out.needs($since);
            $crate::record::RecordField::write(&$value, $tag, $out);
        }
    };
    (@read $fields:ident, choice) => {
        $crate::record::RecordEnum::read_choice($fields)
    };
    (@read $fields:ident, $tag:literal) => {
        $crate::record::RecordField::read($tag, $fields)
    };
    (@read $fields:ident, $tag:literal, $since:expr) => {{
        if $fields.peek() == Some($tag) {
            $fields.needs($since);
        }
        $crate::record::RecordField::read($tag, $fields)
    }};
    (@tag $type:ty, choice) => {
        <$type as $crate::record::RecordEnum>::FIRST
    };
    (@tag $type:ty, $tag:literal) => {
        $tag
    };
}

/// Implements `RecordMessage` from an encoder and a decoder, and `RecordValue` so that the message can be nested.
#[macro_export]
macro_rules! message {
    ($name:ty as $what:expr, $this:ident, $out:ident, $fields:ident: $write:block $read:block) => {
        impl $crate::record::RecordMessage for $name {
            const NAME: &'static str = $what;

            #[allow(unused_variables, unused_doc_comments)]
            fn write_fields(&$this, $out: &mut $crate::record::RecordWriter) $write

            #[allow(unused_variables, unused_doc_comments)]
            fn read_fields($fields: &mut $crate::record::FieldReader<'_>) -> Result<Self, $crate::Fault> $read
        }

        impl $crate::record::RecordValue for $name {
            const WIRE: $crate::record::WireType = $crate::record::WireType::Bytes;

            fn put(&self, out: &mut $crate::record::RecordWriter) {
                out.nested(|out| $crate::record::RecordMessage::write_fields(self, out));
            }

            fn take(payload: $crate::record::FieldPayload<'_>) -> Result<Self, $crate::Fault> {
                payload.message($what, $crate::record::RecordMessage::read_fields)
            }
        }
    };
}

/// Declares an enum encoded as exactly one field, which is written even if it holds a default. A variant holds nothing,
/// a value, or named fields.
#[macro_export]
macro_rules! choice {
    ($(#[$meta:meta])* $vis:vis enum $name:ident as $what:literal {
        $($(#[$vmeta:meta])* $variant:ident
            $(($inner:ty))?
            $({ $($field:ident : $type:ty = $ftag:literal),* $(,)? })?
            = $tag:literal),* $(,)?
    }) => {
        $(#[$meta])*
        $vis enum $name {
            $($(#[$vmeta])* $variant $(($inner))? $({ $($field: $type),* })?,)*
        }

        impl $crate::record::RecordEnum for $name {
            const FIRST: u32 = $crate::record::declare::least(&[$($tag),*]);

            fn write_choice(&self, out: &mut $crate::record::RecordWriter) {
                match self {
                    $(Self::$variant
                        $(($crate::record::declare::variant!(@bind value, $inner)))?
                        $({ $($field),* })? =>
                        $crate::record::declare::variant!(
                            @write out, $tag, [$(value, $inner)?] [$({ $($field = $ftag),* })?]
                        ),)*
                }
            }

            fn read_choice(fields: &mut $crate::record::FieldReader<'_>) -> Result<Self, $crate::Fault> {
                match fields.peek() {
                    $(Some($tag) => $crate::record::declare::variant!(
                        @read fields, $what, $tag, $variant, [$($inner)?] [$({ $($field = $ftag),* })?]
                    ),)*
                    Some(tag) => Err(fields.unknown(tag)),
                    None => Err($crate::record::bad($what)),
                }
            }
        }

        $crate::record::declare::message! { $name as $what, self, out, fields:
            { $crate::record::RecordEnum::write_choice(self, out) }
            { $crate::record::RecordEnum::read_choice(fields) }
        }
    };
}

/// One variant of a `choice!`.
#[macro_export]
macro_rules! variant {
    (@bind $value:ident, $inner:ty) => { $value };
    (@write $out:ident, $tag:literal, [] []) => {{
        $out.key($tag, $crate::record::WireType::Bytes);
        $out.bytes(&[]);
    }};
    (@write $out:ident, $tag:literal, [$value:ident, $inner:ty] []) => {
        $crate::record::write_present::<$inner>($value, $tag, $out)
    };
    (@write $out:ident, $tag:literal, [] [{ $($field:ident = $ftag:literal),* }]) => {{
        $out.key($tag, $crate::record::WireType::Bytes);
        $out.nested(|out| { $($crate::record::RecordField::write($field, $ftag, out);)* });
    }};
    (@read $fields:ident, $what:literal, $tag:literal, $variant:ident, [] []) => {
        match $fields.take($tag)? {
            Some(payload) => payload.message($what, |_| Ok(Self::$variant)),
            None => Err($fields.missing($tag)),
        }
    };
    (@read $fields:ident, $what:literal, $tag:literal, $variant:ident, [$inner:ty] []) => {
        match $fields.take($tag)? {
            Some(payload) => Ok(Self::$variant(<$inner as $crate::record::RecordValue>::take(payload)?)),
            None => Err($fields.missing($tag)),
        }
    };
    (@read $fields:ident, $what:literal, $tag:literal, $variant:ident, [] [{ $($field:ident = $ftag:literal),* }]) => {
        match $fields.take($tag)? {
            Some(payload) => payload.message($what, |fields| {
                Ok(Self::$variant { $($field: $crate::record::RecordField::read($ftag, fields)?),* })
            }),
            None => Err($fields.missing($tag)),
        }
    };
}

/// Declares an enum encoded as a number. No variant may be 0, the value of an absent field.
#[macro_export]
macro_rules! numbered {
    ($(#[$meta:meta])* $vis:vis enum $name:ident as $what:literal {
        $($(#[$vmeta:meta])* $variant:ident = $number:literal),* $(,)?
    }) => {
        $(#[$meta])*
        $vis enum $name {
            $($(#[$vmeta])* $variant,)*
        }

        impl $crate::record::RecordValue for $name {
            const WIRE: $crate::record::WireType = $crate::record::WireType::Varint;

            fn put(&self, out: &mut $crate::record::RecordWriter) {
                out.varint(match self { $(Self::$variant => $number,)* });
            }

            fn take(payload: $crate::record::FieldPayload<'_>) -> Result<Self, $crate::Fault> {
                match payload.number()? {
                    $($number => Ok(Self::$variant),)*
                    _ => Err($crate::record::bad($what)),
                }
            }
        }
    };
}

/// Encodes a newtype exactly like its inner value.
#[macro_export]
macro_rules! transparent {
    ($name:ty, $inner:ty) => {
        impl $crate::record::RecordValue for $name {
            const WIRE: $crate::record::WireType = <$inner as $crate::record::RecordValue>::WIRE;

            fn put(&self, out: &mut $crate::record::RecordWriter) {
                $crate::record::RecordValue::put(&self.0, out);
            }

            fn take(payload: $crate::record::FieldPayload<'_>) -> Result<Self, $crate::Fault> {
                <$inner as $crate::record::RecordValue>::take(payload).map(Self)
            }

            fn implied() -> Option<Self> {
                <$inner as $crate::record::RecordValue>::implied().map(Self)
            }

            fn is_implied(&self) -> bool {
                $crate::record::RecordValue::is_implied(&self.0)
            }
        }
    };
}

pub use {choice, field, message, numbered, record, single, transparent, variant};

/// Fails the build unless the tags ascend, because the decoder rejects fields in any other order.
pub const fn ascending(tags: &[u32]) {
    let mut index = 1;
    while index < tags.len() {
        assert!(tags[index - 1] < tags[index], "the tags of a record must be unique and in ascending order");
        index += 1;
    }
}

/// Returns the lowest tag.
pub const fn least(tags: &[u32]) -> u32 {
    let mut least = tags[0];
    let mut index = 1;
    while index < tags.len() {
        if tags[index] < least {
            least = tags[index];
        }
        index += 1;
    }
    least
}
