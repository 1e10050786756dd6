//! Regenerates the built-in list prices. `make list-prices` runs it with a current catalog.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [catalog, date, source, out] = args.as_slice() else {
        return Err("usage: list_prices CATALOG DATE SOURCE OUT".into());
    };
    std::fs::write(out, gateway_config::list_prices::generate(&std::fs::read_to_string(catalog)?, date, source)?)?;
    Ok(())
}
