//! Isolates test gateways from cloud services and from the cloud credentials of the user who runs the tests.

/// Returns whether an environment variable may give access to a cloud identity.
pub fn is_cloud_variable(name: &str) -> bool {
    let beginnings =
        "GOOGLE_ GCLOUD_ GCE_ CLOUDSDK_ CLOUD_ML_ ANTHROPIC_VERTEX_ ANTHROPIC_FOUNDRY_ AZURE_ IDENTITY_ MSI_ AWS_";
    beginnings.split(' ').any(|start| name.starts_with(start))
}

/// Returns environment variables that redirect all token and model services to `address`, and that prevent reading
/// files from the home directory.
pub fn loopback_env(address: &str) -> Vec<(&'static str, String)> {
    let urls = [
        "CLOUDSDK_API_ENDPOINT_OVERRIDES_IAMCREDENTIALS",
        "GOOGLE_VERTEX_BASE_URL",
        "AZURE_AUTHORITY_HOST",
        "AZURE_POD_IDENTITY_AUTHORITY_HOST",
        "AZURE_OPENAI_ENDPOINT",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AWS_ENDPOINT_URL",
    ];
    let files = ["CLOUDSDK_CONFIG", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"];
    let mut all = vec![
        ("GCE_METADATA_HOST", address.to_owned()),
        ("CLOUDSDK_AUTH_TOKEN_HOST", format!("http://{address}/token")),
    ];
    all.extend(urls.map(|name| (name, format!("http://{address}"))));
    all.extend(files.map(|name| (name, "/dev/null".to_owned())));
    all
}
