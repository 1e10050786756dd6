//! Reads a model's weight tensors by name.

use anyhow::{Context, Result, bail, ensure};
use safetensors::{Dtype, SafeTensors};

/// A parsed weights file.
pub(crate) struct Weights<'a>(SafeTensors<'a>);

impl<'a> Weights<'a> {
    pub(crate) fn new(file: &'a [u8]) -> Result<Self> {
        Ok(Self(SafeTensors::deserialize(file).context("failed to read model.safetensors; download it again")?))
    }

    /// Returns the values of the tensor `name` as a flat, row-major vector. Returns an error if the tensor is missing,
    /// is not `f32`, or has a last dimension other than `width`.
    pub(crate) fn rows(&self, name: &str, width: usize) -> Result<Vec<f32>> {
        let tensor = self
            .0
            .tensor(name)
            .with_context(|| format!("tensor {name} is missing; check that this is a token classification model"))?;
        ensure!(
            tensor.shape().last() == Some(&width),
            "tensor {name} has shape {:?}, but its last dimension must be {width}",
            tensor.shape()
        );
        match tensor.dtype() {
            Dtype::F32 => Ok(tensor.data().as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()),
            other => bail!("tensor {name} has the unsupported type {other:?}; save the model as float32"),
        }
    }
}
