//! Starts the page.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use crate::support::tool::Run;

/// The tool's web page, which ends with this value.
pub(crate) struct Site {
    pub(crate) process: Child,
    /// With the token.
    pub(crate) address: String,
    /// The address without path and token, such as `http://127.0.0.1:7000`.
    pub(crate) origin: String,
    /// The address without the token.
    pub(crate) page: String,
    pub(crate) cookie: String,
    pub(crate) client: reqwest::Client,
}

impl Site {
    pub(crate) async fn open(tool: &impl Run, arguments: &[&str]) -> Self {
        let mut process = tool.command(arguments).stdout(Stdio::piped()).spawn().unwrap();
        let mut address = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut address).unwrap();
        let client = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let response = client.get(address.trim()).send().await.unwrap();
        let cookie = response.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
        let page = address.split("/?").next().unwrap().to_owned();
        let origin = page.rsplit_once('/').unwrap().0.to_owned();
        Self { process, address: address.trim().to_owned(), origin, page, cookie, client }
    }

    pub(crate) async fn get(&self, path: &str) -> reqwest::Response {
        self.client.get(format!("{}{path}", self.page)).header("cookie", &self.cookie).send().await.unwrap()
    }

    /// Reads a page until it contains a text. Also returns the longest wait for its next part.
    pub(crate) async fn read_until(&self, path: &str, expected: &str) -> (String, Duration) {
        let (start, mut last) = (Instant::now(), Instant::now());
        let (mut response, mut page, mut longest) = (self.get(path).await, String::new(), Duration::ZERO);
        while !page.contains(expected) {
            assert!(start.elapsed() < Duration::from_secs(600), "{path} does not show {expected:?}: {page}");
            page +=
                &String::from_utf8_lossy(&response.chunk().await.unwrap().unwrap_or_else(|| panic!("{path}: {page}")));
            (longest, last) = (longest.max(last.elapsed()), Instant::now());
        }
        (page, longest)
    }

    /// Returns what the form of a list sends if the messages with these ids are ticked, except for its button.
    pub(crate) async fn select(&self, path: &str, ids: &[&str]) -> String {
        let (page, _) = self.read_until(path, "</html>").await;
        let tick = |id: &&str| {
            let (before, _) = page.split_once(&format!(r#"data-id="{id}""#)).unwrap_or_else(|| panic!("{id}: {page}"));
            format!("&{}=on", before.rsplit_once(r#" name=""#).unwrap().1.split('"').next().unwrap())
        };
        hidden_fields(&page, "selection") + &String::from_iter(ids.iter().map(tick))
    }

    /// Returns the hidden fields of a page's first form that is sent to `action`.
    pub(crate) async fn form(&self, path: &str, action: &str) -> String {
        hidden_fields(&self.read_until(path, "</html>").await.0, action)
    }

    /// Sends a form, and follows its redirect.
    pub(crate) async fn post(&self, path: &str, form: &str, origin: &str) -> (u16, String) {
        let mut response = self.submit(path, form, origin).await;
        if response.status() == 303 {
            let result = format!("/{}", response.headers()["location"].to_str().unwrap());
            response = self.get(&result).await;
        }
        (response.status().as_u16(), response.text().await.unwrap())
    }

    pub(crate) async fn submit(&self, path: &str, form: &str, origin: &str) -> reqwest::Response {
        let request = self.client.post(format!("{}{path}", self.page)).body(form.to_owned());
        let request = request.header("cookie", &self.cookie).header("origin", origin);
        request.header("content-type", "application/x-www-form-urlencoded").send().await.unwrap()
    }
}

/// The fields of a list's form that a person can fill in, as the page has them at first.
pub(crate) const UNTOUCHED: &str = "find=&replacement=&status=200&response=";

/// Returns the hidden fields of the first form that is sent to `action`.
pub(crate) fn hidden_fields(page: &str, action: &str) -> String {
    let (_, form) = page.split_once(&format!(r#" action="{action}""#)).unwrap_or_else(|| panic!("{action}: {page}"));
    let inputs = form.split("</form>").next().unwrap().split(r#"<input type="hidden" name=""#).skip(1);
    let fields = inputs.map(|input| input.split_once(r#"">"#).unwrap().0.replace(r#"" value=""#, "="));
    Vec::from_iter(fields).join("&")
}

impl Drop for Site {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
