//! A response as a client receives it, and the pagination of lists.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::ops::Deref;

/// A parsed response together with its original JSON.
///
/// It serializes as the original JSON, so that `--output json` shows exactly the fields that the server sent, even if
/// the server runs a newer or older release.
#[derive(Clone, Debug, Default)]
pub struct Response<T> {
    value: T,
    json: Value,
}

impl<T> Response<T> {
    /// Returns the response's original JSON, for code that displays all fields generically.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Returns the parsed response.
    pub fn into_inner(self) -> T {
        self.value
    }
}

impl<T: DeserializeOwned> TryFrom<Value> for Response<T> {
    type Error = serde_json::Error;

    fn try_from(json: Value) -> Result<Self, Self::Error> {
        Ok(Self { value: T::deserialize(&json)?, json })
    }
}

impl<T> Deref for Response<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Serialize for Response<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Response<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Value::deserialize(deserializer)?.try_into().map_err(D::Error::custom)
    }
}

/// One page of a list. A client passes the page's `next` field as the `after` query parameter to get the next page.
pub trait Page {
    /// The type of the list's items.
    type Item: DeserializeOwned;
    /// The name of the field that contains the items.
    const ITEMS: &str;
}
