//! Passes a value of any type through code that is not generic, so that the code is compiled once instead of once per
//! type.

use std::any::Any;

/// A boxed value whose type is known only to the caller that created it.
pub struct ErasedValue(Box<dyn Any + Send>);

impl ErasedValue {
    pub fn new<T: Send + 'static>(value: T) -> Self {
        Self(Box::new(value))
    }

    /// # Panics
    /// If the value was created from another type.
    pub fn into_inner<T: 'static>(self) -> T {
        *self.0.downcast().expect("the value was created from this type")
    }
}
