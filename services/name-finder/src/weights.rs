//! The numbers of a model, by the names that they have in its file.

use anyhow::{Context, Result, bail, ensure};
use safetensors::{Dtype, SafeTensors};

/// A file of weights.
pub(crate) struct Weights<'a>(SafeTensors<'a>);

impl<'a> Weights<'a> {
    pub(crate) fn new(file: &'a [u8]) -> Result<Self> {
        Ok(Self(SafeTensors::deserialize(file).context("model.safetensors cannot be read: fetch it again")?))
    }

    /// Rows of so many numbers each.
    pub(crate) fn rows(&self, name: &str, width: usize) -> Result<Vec<f32>> {
        let tensor =
            self.0.tensor(name).with_context(|| format!("it has no {name}: is it for token classification?"))?;
        ensure!(
            tensor.shape().last() == Some(&width),
            "{name} has the shape {:?}, not rows of {width}",
            tensor.shape()
        );
        match tensor.dtype() {
            Dtype::F32 => Ok(tensor.data().as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()),
            other => bail!("{name} is of {other:?}: save the model as float32"),
        }
    }
}
