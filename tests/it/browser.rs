//! Controls a real Chromium through `chromedriver`, using only the `WebDriver` commands that the scenarios need.
//!
//! Sources: W3C, `WebDriver`, Level 2. Network conditions and downloads use chromedriver's own endpoints.

use crate::rig::TEST_TIMEOUT;
use reqwest::{Client, Method};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The JSON key under which `WebDriver` returns an element reference.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub(crate) struct Browser {
    driver: Child,
    session: String,
    client: Client,
}

/// Waits for chromedriver to report that it has started. Panics with its output if it exits instead.
fn wait_until_listening(driver: &mut Child) {
    let mut lines = BufReader::new(driver.stdout.take().unwrap()).lines().map_while(Result::ok);
    let mut output = Vec::new();
    let has_started =
        lines.by_ref().inspect(|line| output.push(line.clone())).any(|line| line.contains("started successfully"));
    assert!(has_started, "chromedriver exited during startup:\n{}", output.join("\n"));
    // Keep draining the driver's output so that the pipe never fills up.
    std::thread::spawn(move || lines.for_each(drop));
}

impl Browser {
    /// Starts a browser.
    pub(crate) async fn start(is_dark: bool) -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
        // With `--port=0`, chromedriver picks a port that is free for IPv6, and exits if it is in use for IPv4.
        let address = support::free_addresses(1).unwrap()[0];
        let port_flag = format!("--port={}", address.port());
        let driver = Command::new("chromedriver").arg(port_flag).stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let driver = driver.expect("This test needs chromedriver. Run `make services` to install it");
        let mut browser = Self { driver, session: format!("http://{address}"), client: Client::new() };
        wait_until_listening(&mut browser.driver);
        let mut args =
            vec!["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars"];
        args.extend(is_dark.then_some("--blink-settings=preferredColorScheme=0"));
        let wanted = json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": { "args": args } } } });
        let created = browser.send_command(Method::POST, "/session", wanted).await.unwrap();
        browser.session = format!("{}/session/{}", browser.session, created["sessionId"].as_str().unwrap());
        browser
    }

    async fn send_command(&self, method: Method, path: &str, body: Value) -> Result<Value, String> {
        let request = self.client.request(method.clone(), format!("{}{path}", self.session)).timeout(TEST_TIMEOUT);
        let request = if method == Method::POST { request.json(&body) } else { request };
        let response = request.send().await.map_err(|error| error.to_string())?;
        let is_success = response.status().is_success();
        let value = response.json::<Value>().await.map_err(|error| error.to_string())?["value"].take();
        if is_success { Ok(value) } else { Err(value["message"].to_string()) }
    }

    /// Lets the browser save downloads in `folder`. A file gets its name once it is complete.
    pub(crate) async fn save_downloads_in(&self, folder: &std::path::Path) {
        let params = json!({ "behavior": "allow", "downloadPath": folder });
        let command = json!({ "cmd": "Browser.setDownloadBehavior", "params": params });
        self.send_command(Method::POST, "/goog/cdp/execute", command).await.unwrap();
    }

    pub(crate) async fn open(&self, url: &str) {
        self.send_command(Method::POST, "/url", json!({ "url": url })).await.unwrap();
    }

    pub(crate) async fn url(&self) -> String {
        self.send_command(Method::GET, "/url", Value::Null).await.unwrap().as_str().unwrap().to_owned()
    }

    /// Waits for the element at the XPath `path` to exist, and returns its reference.
    async fn element(&self, path: &str) -> String {
        let locator = json!({ "using": "xpath", "value": path });
        let look = async {
            loop {
                match self.send_command(Method::POST, "/element", locator.clone()).await {
                    Ok(found) => return found[ELEMENT].as_str().unwrap().to_owned(),
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        };
        match tokio::time::timeout(TEST_TIMEOUT, look).await {
            Ok(found) => found,
            Err(_) => panic!("nothing is at {path}: {}", self.text().await),
        }
    }

    /// Clicks the button or link whose text is `name`.
    pub(crate) async fn press(&self, name: &str) {
        let path = format!("//*[self::button or self::a][normalize-space()='{name}']");
        // An automatic refresh can replace the element between the lookup and the click.
        let press = async {
            loop {
                let element = self.element(&path).await;
                if self.send_command(Method::POST, &format!("/element/{element}/click"), json!({})).await.is_ok() {
                    return;
                }
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, press).await.unwrap_or_else(|_| panic!("`{name}` cannot be pressed"));
    }

    /// Clicks the submit button whose text is `name`, and waits until the next page has replaced the current one.
    pub(crate) async fn submit(&self, name: &str) {
        self.run("window.isBeforeSubmit = true").await;
        self.press(name).await;
        crate::rig::wait_until(async || self.run("return window.isBeforeSubmit").await.is_null()).await;
    }

    /// Clicks the element that matches a CSS selector. Use this for elements without text.
    pub(crate) async fn click(&self, selector: &str) {
        let found =
            self.send_command(Method::POST, "/element", json!({ "using": "css selector", "value": selector })).await;
        let element = found.unwrap()[ELEMENT].as_str().unwrap().to_owned();
        self.send_command(Method::POST, &format!("/element/{element}/click"), json!({})).await.unwrap();
    }

    /// Types `text` into the focused element.
    pub(crate) async fn type_text(&self, text: &str) {
        let active = self.send_command(Method::GET, "/element/active", Value::Null).await.unwrap();
        let element = active[ELEMENT].as_str().unwrap();
        self.send_command(Method::POST, &format!("/element/{element}/value"), json!({ "text": text })).await.unwrap();
    }

    /// Replaces the content of the field labeled `label` with `text`.
    pub(crate) async fn fill(&self, label: &str, text: &str) {
        let path = format!("//label[starts-with(normalize-space(text()), '{label}')]/*[self::input or self::textarea]");
        let element = self.element(&path).await;
        self.send_command(Method::POST, &format!("/element/{element}/clear"), json!({})).await.unwrap();
        self.send_command(Method::POST, &format!("/element/{element}/value"), json!({ "text": text })).await.unwrap();
    }

    pub(crate) async fn run(&self, script: &str) -> Value {
        self.send_command(Method::POST, "/execute/sync", json!({ "script": script, "args": [] })).await.unwrap()
    }

    /// Returns all visible text on the page.
    pub(crate) async fn text(&self) -> String {
        self.run("return document.body.innerText").await.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until `text` is visible, and returns the text of the whole page.
    pub(crate) async fn wait_for_text(&self, text: &str) -> String {
        let read = async {
            loop {
                let page = self.text().await;
                if page.contains(text) {
                    return page;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        match tokio::time::timeout(TEST_TIMEOUT, read).await {
            Ok(page) => page,
            Err(_) => panic!("`{text}` is nowhere on {}: {}", self.url().await, self.text().await),
        }
    }

    /// Adds latency to all responses and limits the throughput.
    pub(crate) async fn throttle(&self, latency_ms: u64, bytes_per_s: u64) {
        let conditions = json!({ "offline": false, "latency": latency_ms, "download_throughput": bytes_per_s, "upload_throughput": bytes_per_s });
        self.send_command(Method::POST, "/chromium/network_conditions", json!({ "network_conditions": conditions }))
            .await
            .unwrap();
    }

    pub(crate) async fn close(mut self) {
        let _ = self.send_command(Method::DELETE, "", Value::Null).await;
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

impl Drop for Browser {
    /// Cleans up after a failed test by killing the driver. Chromium exits with its driver.
    fn drop(&mut self) {
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
