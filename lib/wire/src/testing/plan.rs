//! Messages that are built by the names of their fields, for tests that treat all APIs alike.
//!
//! The derives implement [`Build`].

use bytes::Bytes;

use crate::payload::Records;
use crate::uuid::Uuid;

/// Chooses the values of a message. A `field` is named as in `FetchRequest.max_bytes`.
pub trait Plan {
    /// The version of the message. Fields that it lacks keep their defaults.
    fn version(&self) -> i16;
    /// An integer or a boolean; `None` keeps its default.
    fn integer(&mut self, field: &'static str) -> Option<i64>;
    /// A string.
    fn text(&mut self, field: &'static str) -> String;
    /// A UUID.
    fn id(&mut self, field: &'static str) -> Uuid;
    /// Bytes or records.
    fn bytes(&mut self, field: &'static str) -> Bytes;
    /// Whether a field that may be null is null.
    fn is_null(&mut self, field: &'static str) -> bool;
    /// Calls `push` once for each element of an array.
    fn array(&mut self, field: &'static str, push: &mut dyn FnMut(&mut dyn Plan));
}

/// A type that can be built from a [`Plan`].
pub trait Build: Default {
    /// Replaces the default of a field with the value that the plan has for it.
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan);
}

/// Builds a field that may be null in some versions only.
pub fn build_nullable<T: Build>(value: &mut Option<T>, field: &'static str, nullable: bool, plan: &mut dyn Plan) {
    if nullable && plan.is_null(field) {
        *value = None;
    } else {
        value.insert(T::default()).build(field, plan);
    }
}

macro_rules! build_numbers {
    ($($number:ty),+) => {
        $(
            impl Build for $number {
                fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
                    *self = plan.integer(field).map_or(*self, |value| value as Self);
                }
            }
        )+
    };
}

build_numbers!(i8, i16, i32, i64, u16, u32, f64);

impl Build for bool {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        *self = plan.integer(field).map_or(*self, |value| value != 0);
    }
}

impl Build for String {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        *self = plan.text(field);
    }
}

impl Build for Uuid {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        *self = plan.id(field);
    }
}

impl Build for Bytes {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        *self = plan.bytes(field);
    }
}

impl Build for Records {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        *self = Self::Inline(plan.bytes(field));
    }
}

impl<T: Build> Build for Option<T> {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        build_nullable(self, field, true, plan);
    }
}

impl<T: Build> Build for Vec<T> {
    fn build(&mut self, field: &'static str, plan: &mut dyn Plan) {
        plan.array(field, &mut |plan| {
            let mut element = T::default();
            element.build(field, plan);
            self.push(element);
        });
    }
}
