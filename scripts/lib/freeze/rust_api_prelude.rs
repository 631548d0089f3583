#![cfg_attr(rustfmt, rustfmt::skip)]
#![allow(warnings, unused, unreachable_pub, clippy::all, clippy::pedantic, clippy::restriction)]

use ringmaster as rm;

/// Carries a type without allowing coercions, so that only the exact type matches.
struct Is<T: ?Sized>(std::marker::PhantomData<T>);
fn is<T: ?Sized>(_: &T) -> Is<T> { loop {} }
fn any<T>() -> T { loop {} }
fn awaited<F: Future>(_: Is<F>) -> Is<F::Output> { loop {} }
fn send<T: Send>(_: Is<T>) {}

/// Gives the result type of a function, provided that its parameters have exactly the types of the tuple.
fn call<A, F: Call<A>>(_: A, _: F) -> Is<F::Output> { loop {} }
trait Call<A> { type Output; }
macro_rules! arities {
    () => { impl<Z: FnOnce() -> R, R> Call<()> for Z { type Output = R; } };
    ($first:ident $($rest:ident)*) => {
        impl<Z: FnOnce($first, $($rest),*) -> R, R, $first, $($rest),*> Call<($first, $($rest),*)> for Z { type Output = R; }
        arities!($($rest)*);
    };
}
arities!(A B C D E F G H I J K L M N O P);

/// The value has exactly this type.
macro_rules! typed { ($value:expr, $type:ty) => {{ let found = is($value); let _: Is<$type> = found; }} }

/// The struct or variant has at least these fields, with exactly these types.
macro_rules! fields { ($value:ident, $path:path { $($field:tt: $type:ty),* }) => {
    if let $path { .. } = $value {}
    $(if let $path { $field: field, .. } = $value { typed!(field, $type) })*
} }

/// The type implements these traits.
macro_rules! implements { ($type:ty: $($bounds:tt)*) => {
    const _: () = { fn bounded<T: ?Sized + $($bounds)*>() {} fn check() { bounded::<$type>() } };
} }

/// Both paths lead to the same item. Otherwise the glob imports make the name ambiguous.
macro_rules! same { ($module:ident, $first:path, $second:path) => { mod $module {
    mod first { pub use $first as Item; }
    mod second { pub use $second as Item; }
    use self::{first::*, second::*};
    use self::Item as _;
} } }
