//! The manual's site works in Chromium without a network: its navigation, links, pictures, diagrams and search.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::browser::Browser;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{settings, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const FILE: &str = "file://";

/// Words, and the page that explains each.
const SEARCHES: [(&str, &str); 3] = [
    ("stale", "docs/operations/stale-values.html"),
    ("OOMKilled", "docs/operations/resource-limits.html"),
    ("NestJS", "docs/nestjs.html"),
];

/// What the browser has found on a page.
struct Page {
    anchors: Vec<String>,
    links: Vec<String>,
    diagrams: usize,
}

/// Opens the first page of the site, and returns the site's URL.
fn open_offline(browser: &Browser) -> Result<String> {
    let offline = json!({"offline": true, "latency": 0, "throughput": 0});
    browser.post("chromium/network_conditions", &json!({"network_conditions": offline}))?;
    let site = format!("{FILE}{}", settings::text("SITE")?);
    browser.open(&format!("{site}/index.html"))?;
    Ok(site)
}

/// A property of each element that matches a selector.
fn properties(browser: &Browser, selector: &str, property: &str) -> Result<Vec<String>> {
    let script = format!("[...document.querySelectorAll('{selector}')].map(e => decodeURI(e.{property}))");
    Ok(serde_json::from_value(browser.evaluate(&script)?)?)
}

/// Opens a page, and checks all that does not depend on other pages.
fn visit(browser: &Browser, url: &str) -> Result<Page> {
    browser.open(url)?;
    let diagrams = properties(browser, ".mermaid, .language-mermaid", "id")?.len();
    // A diagram with a syntax error is drawn as a message, which has no title.
    wait::until(&format!("the diagrams of {url}"), LIMIT, || {
        let drawn = properties(browser, ".mermaid > svg > title", "id")?.len();
        ensure!(drawn == diagrams, "{drawn} of {diagrams} are drawn and have an accTitle");
        Ok(())
    })?;
    let broken = browser.evaluate("[...document.images].filter(e => !e.naturalWidth).map(e => e.src)")?;
    ensure!(broken == json!([]), "{url} has broken pictures: {broken}");
    let mut errors: Vec<Value> =
        serde_json::from_value(browser.post("se/log", &json!({"type": "browser"}))?)?;
    errors.retain(|entry| entry["level"] == "SEVERE");
    ensure!(errors.is_empty(), "{url} has logged {errors:?}");
    Ok(Page {
        anchors: properties(browser, "[id]", "id")?,
        links: properties(browser, "a[href]", "href")?,
        diagrams,
    })
}

/// Whether a link within the site leads to no file, to a page outside the navigation, or to no anchor.
fn is_broken(link: &str, pages: &BTreeMap<String, Page>) -> bool {
    let Some(path) = link.strip_prefix(FILE) else { return false };
    let (url, anchor) = link.split_once('#').unwrap_or((link, ""));
    match pages.get(url) {
        Some(page) => !anchor.is_empty() && !page.anchors.iter().any(|id| id == anchor),
        None => url.ends_with(".html") || !Path::new(path).is_file(),
    }
}

/// Catches: a link that works on GitHub but not on the site; a diagram with a syntax error; a script, font or picture
/// from the network.
#[test]
fn every_page_of_the_navigation_shows_its_pictures_and_has_no_broken_link() {
    let scenario = Scenario::begin("site");
    let browser = Browser::start().unwrap();
    open_offline(&browser).unwrap();
    let navigation = properties(&browser, "#mdbook-sidebar a[href$=html]", "href").unwrap();
    let pages: BTreeMap<String, Page> =
        navigation.iter().map(|url| (url.clone(), visit(&browser, url).unwrap())).collect();

    let mut broken = Vec::new();
    for (url, page) in &pages {
        broken.extend(
            page.links.iter().filter(|link| is_broken(link, &pages)).map(|link| format!("{url}: {link}")),
        );
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    let diagrams: usize = pages.values().map(|page| page.diagrams).sum();
    assert!(pages.len() > 100 && diagrams >= 3, "{} pages, {diagrams} diagrams", pages.len());
    scenario.end(&format!("{} pages and {diagrams} diagrams, no broken link or picture", pages.len()));
}

#[test]
fn a_search_leads_to_the_page_about_the_word() {
    let scenario = Scenario::begin("site-search");
    let browser = Browser::start().unwrap();
    for (word, page) in SEARCHES {
        let site = open_offline(&browser).unwrap();
        browser.evaluate("document.querySelector('#mdbook-search-toggle').click()").unwrap();
        browser.type_into("#mdbook-searchbar", word).unwrap();
        browser.wait_for(&format!("for '{word}':")).unwrap();
        let results = properties(&browser, "#mdbook-searchresults a", "href").unwrap();
        // The table of symptoms, which links to the page, may come first.
        let expected = format!("{site}/{page}");
        assert!(results.iter().take(2).any(|url| url.starts_with(&expected)), "{word}: {results:#?}");
    }
    scenario.end("the page about each word is among the first two results");
}
