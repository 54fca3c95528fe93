//! Stores the faults that are newer than [`Kind`] in that enum, which is released and can't get new variants.
//!
//! Such a fault's [`Effect`] is stored as JSON in the label (`shape`) of a partition, because no other variant has both
//! a string and the links that [`Kind::links`] returns. Files never show that encoding: the serde code below writes and
//! reads the fault under its own name.

use std::fmt;

use serde::de::value::{EnumAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, EnumAccess, Error, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::{Effect, View, row};
use crate::faults::{FAULTS, find};
use crate::plan::{Kind, Link, PartitionMode};

/// The first character of an encoded fault. No ordinary label begins with it.
const MARK: char = '\0';

impl Kind {
    /// An added fault on these links.
    pub fn added(effect: &Effect, links: Vec<Link>) -> Self {
        let shape = format!("{MARK}{}", json!(effect));
        Self::Partition { shape, mode: PartitionMode::Drop, cut: links, around_leader: None }
    }

    /// Decodes the fault that this value stands for.
    pub fn view(&self) -> View<'_> {
        if let Self::Partition { shape, cut, .. } = self
            && let Some(Ok(effect)) = shape.strip_prefix(MARK).map(serde_json::from_str)
        {
            return View::Added { effect, links: cut };
        }
        View::Released(self)
    }

    /// Whether this is an encoded fault. Its class doesn't include it, so that old seeds keep their plans.
    pub(crate) fn is_newer_than_class(&self) -> bool {
        matches!(self.view(), View::Added { .. })
    }
}

impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // This is the derived function, which `remote = "Self"` makes an inherent one.
        let View::Added { effect, links } = self.view() else { return Kind::serialize(self, serializer) };
        let mut written = json!(effect);
        written[effect.name()]["links"] = json!(links);
        written.serialize(serializer)
    }
}

/// Dispatches on the fault's name and buffers no released fault, so errors keep their lines and columns.
impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("Kind", &[], KindVisitor)
    }
}

/// The fields of an added fault in a file.
#[derive(Deserialize)]
#[serde(expecting = "an object with `links`")]
struct AddedFields {
    links: Vec<Link>,
    #[serde(flatten)]
    parameters: Map<String, Value>,
}

struct KindVisitor;

impl<'de> Visitor<'de> for KindVisitor {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fault")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<Kind, A::Error> {
        let (name, content) = access.variant_seed(NameVisitor)?;
        if row(name).is_none() {
            return Kind::deserialize(EnumAccessDeserializer::new(NamedVariant { name, content }));
        }
        let AddedFields { links, parameters } = content.newtype_variant()?;
        let effect = serde_json::from_value(json!({ name: parameters })).map_err(A::Error::custom)?;
        Ok(Kind::added(&effect, links))
    }
}

struct NameVisitor;

impl<'de> DeserializeSeed<'de> for NameVisitor {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for NameVisitor {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a fault")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        find(name).map(|fault| fault.name).ok_or_else(|| {
            let known = Vec::from_iter(FAULTS.iter().map(|fault| fault.name)).join("`, `");
            E::custom(format!("unknown variant `{name}`, expected one of `{known}`"))
        })
    }
}

/// A variant whose name has been read already.
struct NamedVariant<V> {
    name: &'static str,
    content: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for NamedVariant<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(StrDeserializer::<V::Error>::new(self.name))?, self.content))
    }
}
