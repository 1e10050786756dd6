//! A JSON writer that preserves field order and can embed raw JSON fragments.

use json_string::write as quote;

/// A writer for the fields of one JSON object. The function that creates this writer, such as `object`, writes the
/// surrounding braces.
#[derive(Debug)]
pub(crate) struct Object<'a> {
    out: &'a mut Vec<u8>,
    is_first: bool,
}

/// A JSON array that is being written.
#[derive(Debug)]
pub(crate) struct Array<'a> {
    out: &'a mut Vec<u8>,
    is_first: bool,
}

/// Appends a JSON object to `out`, calling `write` to add its fields.
pub(crate) fn object(out: &mut Vec<u8>, write: impl FnOnce(&mut Object<'_>)) {
    out.push(b'{');
    write(&mut Object { out, is_first: true });
    out.push(b'}');
}

/// Builds a JSON request body whose fields are written by `write`, or returns the error from `write`. `bytes` is the
/// initial capacity of the buffer.
pub(crate) fn build_request<E>(
    bytes: usize,
    write: impl FnOnce(&mut Object<'_>) -> Result<(), E>,
) -> Result<Vec<u8>, E> {
    let mut out = Vec::with_capacity(bytes);
    let mut written = Ok(());
    object(&mut out, |o| written = write(o));
    written.map(|()| out)
}

/// Builds a JSON object and returns it as a string.
pub(crate) fn object_text(write: impl FnOnce(&mut Object<'_>)) -> String {
    let mut out = Vec::new();
    object(&mut out, write);
    String::from_utf8(out).expect("it is written from texts")
}

/// Builds a JSON array and returns it as a string.
pub(crate) fn array_text(write: impl FnOnce(&mut Array<'_>)) -> String {
    let mut out = vec![b'['];
    write(&mut Array { out: &mut out, is_first: true });
    out.push(b']');
    String::from_utf8(out).expect("it is written from texts")
}

/// Returns `text` as a JSON string literal.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = Vec::with_capacity(text.len() + 2);
    quote(&mut out, text);
    String::from_utf8(out).expect("it is written from texts")
}

impl Object<'_> {
    fn start_field(&mut self) {
        if !std::mem::replace(&mut self.is_first, false) {
            self.out.push(b',');
        }
    }

    /// Writes the fields of `object`, which [`object_text`] has built with at least one field.
    pub(crate) fn fields_of(&mut self, object: &str) {
        self.start_field();
        self.out.extend_from_slice(&object.as_bytes()[1..object.len() - 1]);
    }

    fn write_name(&mut self, name: &str) -> &mut Vec<u8> {
        self.start_field();
        quote(self.out, name);
        self.out.push(b':');
        self.out
    }

    /// Writes a field whose value is already serialized JSON.
    pub(crate) fn raw(&mut self, name: &str, raw: &str) -> &mut Self {
        self.write_name(name).extend_from_slice(raw.as_bytes());
        self
    }

    pub(crate) fn text(&mut self, name: &str, text: &str) -> &mut Self {
        quote(self.write_name(name), text);
        self
    }

    pub(crate) fn integer(&mut self, name: &str, value: u64) -> &mut Self {
        self.write_name(name).extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
        self
    }

    pub(crate) fn number(&mut self, name: &str, value: f64) -> &mut Self {
        let text = if value.fract() == 0.0 && value.abs() < 1e15 {
            format!("{value:.0}")
        } else {
            serde_json::to_string(&value).expect("a number is JSON")
        };
        self.raw(name, &text)
    }

    pub(crate) fn flag(&mut self, name: &str, value: bool) -> &mut Self {
        self.raw(name, if value { "true" } else { "false" })
    }

    pub(crate) fn null(&mut self, name: &str) -> &mut Self {
        self.raw(name, "null")
    }

    pub(crate) fn object(&mut self, name: &str, write: impl FnOnce(&mut Object<'_>)) -> &mut Self {
        object(self.write_name(name), write);
        self
    }

    pub(crate) fn array(&mut self, name: &str, write: impl FnOnce(&mut Array<'_>)) -> &mut Self {
        let out = self.write_name(name);
        out.push(b'[');
        write(&mut Array { out: &mut *out, is_first: true });
        out.push(b']');
        self
    }

    /// Writes an array field `name` by calling `write` for each item of `all`, stopping at the first error. Returns
    /// whether the array has any elements.
    pub(crate) fn try_array<T, E>(
        &mut self,
        name: &str,
        all: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Array<'_>, T) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut written = Ok(false);
        self.array(name, |array| {
            written = all.into_iter().try_for_each(|one| write(array, one)).map(|()| !array.is_first);
        });
        written
    }

    pub(crate) fn texts(&mut self, name: &str, texts: &[String]) -> &mut Self {
        self.array(name, |array| texts.iter().for_each(|text| array.text(text)))
    }
}

impl Array<'_> {
    fn start_element(&mut self) -> &mut Vec<u8> {
        if !std::mem::replace(&mut self.is_first, false) {
            self.out.push(b',');
        }
        self.out
    }

    pub(crate) fn object(&mut self, write: impl FnOnce(&mut Object<'_>)) {
        object(self.start_element(), write);
    }

    /// Appends an object whose fields are written by `write`. If `write` returns `Ok(false)`, the object is discarded
    /// and the array is left unchanged.
    pub(crate) fn object_if<E>(&mut self, write: impl FnOnce(&mut Object<'_>) -> Result<bool, E>) -> Result<(), E> {
        let before = self.out.len();
        let was_first = self.is_first;
        let mut is_wanted = Ok(true);
        self.object(|o| is_wanted = write(o));
        if !is_wanted? {
            self.out.truncate(before);
            self.is_first = was_first;
        }
        Ok(())
    }

    /// Appends an object whose fields are written by `write`. Returns any error from `write`, and discards its success
    /// value.
    pub(crate) fn try_object<T, E>(&mut self, write: impl FnOnce(&mut Object<'_>) -> Result<T, E>) -> Result<(), E> {
        self.object_if(|o| write(o).map(|_| true))
    }

    pub(crate) fn raw(&mut self, raw: &str) {
        self.start_element().extend_from_slice(raw.as_bytes());
    }

    pub(crate) fn text(&mut self, text: &str) {
        quote(self.start_element(), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_order_and_raw_fragments_are_preserved() {
        let text = object_text(|o| {
            o.text("z", "a\"\n").number("t", 0.5).number("n", 2.0).raw("raw", r#"{"b":1,"a":2}"#);
            o.array("list", |a| {
                a.text("x");
                a.object(|o| {
                    o.flag("y", true).null("n").integer("w", 3);
                });
            });
        });
        assert_eq!(text, r#"{"z":"a\"\n","t":0.5,"n":2,"raw":{"b":1,"a":2},"list":["x",{"y":true,"n":null,"w":3}]}"#);
    }
}
