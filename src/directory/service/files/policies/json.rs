//! The JSON of a policy. Unlike `serde_json::Value` it refuses repeated members, of which one would be dropped
//! silently, and any nesting that the policy grammar does not have.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The deepest nesting in the policy grammar. The levels are the policy, the statement list, a statement, its condition
/// block, an operator and a value list.
const MAX_DEPTH: usize = 6;

/// The error is a sentence for the policy's author.
pub(super) type PolicyParseResult<T> = Result<T, String>;
pub(super) type JsonMembers = BTreeMap<String, PolicyJsonValue>;

#[derive(Debug)]
pub(super) enum PolicyJsonValue {
    /// The grammar treats booleans and numbers like the strings that spell them.
    Text(String),
    List(Vec<PolicyJsonValue>),
    Object(JsonMembers),
}

impl PolicyJsonValue {
    pub(super) fn parse(text: &str) -> PolicyParseResult<Self> {
        let mut input = serde_json::Deserializer::from_str(text);
        let json = NestingVisitor(0).deserialize(&mut input).and_then(|json| input.end().map(|()| json));
        json.map_err(|error| format!("the policy is not valid: {error}"))
    }

    pub(super) fn text(self, element: &str) -> PolicyParseResult<String> {
        match self {
            Self::Text(text) => Ok(text),
            _ => Err(format!("{element} must be a string")),
        }
    }

    pub(super) fn object(self, element: &str) -> PolicyParseResult<JsonMembers> {
        match self {
            Self::Object(members) => Ok(members),
            _ => Err(format!("{element} must be a JSON object")),
        }
    }

    /// The items of a non-empty list. The brackets around a single item are optional.
    pub(super) fn items(self, element: &str) -> PolicyParseResult<Vec<Self>> {
        match self {
            Self::List(items) if items.is_empty() => Err(format!("{element} must not be empty")),
            Self::List(items) => Ok(items),
            single => Ok(vec![single]),
        }
    }

    pub(super) fn texts(self, element: &str) -> PolicyParseResult<Vec<String>> {
        self.items(element)?.into_iter().map(|item| item.text(element)).collect()
    }
}

/// Reads a value that lies within this many lists and objects.
#[derive(Clone, Copy)]
struct NestingVisitor(usize);

impl NestingVisitor {
    fn deeper<E: Error>(self) -> Result<Self, E> {
        if self.0 < MAX_DEPTH {
            Ok(Self(self.0 + 1))
        } else {
            Err(E::custom(format_args!("it is nested more than {MAX_DEPTH} levels deep")))
        }
    }
}

impl<'de> DeserializeSeed<'de> for NestingVisitor {
    type Value = PolicyJsonValue;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<PolicyJsonValue, D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NestingVisitor {
    type Value = PolicyJsonValue;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a string, a boolean, a whole number, a list or an object")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<PolicyJsonValue, E> {
        Ok(PolicyJsonValue::Text(value.to_string()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<PolicyJsonValue, E> {
        Ok(PolicyJsonValue::Text(value.to_string()))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<PolicyJsonValue, E> {
        Ok(PolicyJsonValue::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<PolicyJsonValue, A::Error> {
        let (inner, mut items) = (self.deeper::<A::Error>()?, Vec::new());
        while let Some(item) = input.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(PolicyJsonValue::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<PolicyJsonValue, A::Error> {
        let (inner, mut members) = (self.deeper::<A::Error>()?, JsonMembers::new());
        while let Some(name) = input.next_key::<String>()? {
            if members.contains_key(&name) {
                return Err(A::Error::custom(format_args!("{name:?} occurs twice")));
            }
            members.insert(name, input.next_value_seed(inner)?);
        }
        Ok(PolicyJsonValue::Object(members))
    }
}
