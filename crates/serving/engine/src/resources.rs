//! This node's CPU and memory, and how requests share them.

pub mod blocking_work;
pub mod core_runtimes;
pub mod count_allowance;
pub mod memory;
pub mod overload;
