//! `millpond reference`: pages of `docs/reference/` whose tables are made from the code.

use std::process::ExitCode;

use millpond_env::catalog::Catalog;
use millpond_http::route_tables;
use millpond_sim::{excuse::Excuse, promise::Promise};

use crate::{commands::out, config, exit};

/// Print a page of the reference, with its tables made from the code
#[derive(Debug, clap::Args)]
pub struct Args {
    page: Page,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Page {
    /// docs/reference/configuration.md
    Configuration,
    /// docs/reference/http.md
    Routes,
    /// docs/reference/metrics.md
    Metrics,
    /// docs/reference/sim.md
    Promises,
    /// The OpenAPI document, as a node serves it
    Openapi,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    out(args.page.text()?)?;
    Ok(exit::OK)
}

impl Page {
    fn text(self) -> anyhow::Result<String> {
        Ok(match self {
            Page::Configuration => config::reference_page(),
            Page::Routes => with_tables(include_str!("../../docs/reference/http.md"), &route_tables()),
            Page::Metrics => with_tables(include_str!("../../docs/reference/metrics.md"), &metric_tables()?),
            Page::Openapi => format!("{:#}\n", millpond_http::openapi_document()),
            Page::Promises => {
                with_tables(include_str!("../../docs/reference/sim.md"), &[Promise::table(), Excuse::table()])
            }
        })
    }
}

/// Those of a node, and those that only a cloud node has.
fn metric_tables() -> anyhow::Result<[String; 2]> {
    let (node, cloud) = (Catalog::default(), Catalog::default());
    millpond_node::describe_metrics(&node)?;
    millpond_cloud::describe_metrics(&cloud)?;
    Ok([node.table(), cloud.table()])
}

const BEGIN: &str = "<!-- This table is made from the code: `just generate` -->\n";

/// The page, with the tables that follow the comment [`BEGIN`] replaced in their order.
fn with_tables(page: &str, tables: &[String]) -> String {
    let mut parts = page.split(BEGIN);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for (part, table) in parts.zip(tables) {
        let is_row = |line: &&str| line.starts_with('|');
        let old: usize = part.split_inclusive('\n').take_while(is_row).map(str::len).sum();
        text.extend([BEGIN, table, &part[old..]]);
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn the_pages_are_current() {
        for (page, text) in [
            (Page::Configuration, include_str!("../../docs/reference/configuration.md")),
            (Page::Routes, include_str!("../../docs/reference/http.md")),
            (Page::Metrics, include_str!("../../docs/reference/metrics.md")),
            (Page::Promises, include_str!("../../docs/reference/sim.md")),
        ] {
            assert!(page.text().unwrap() == text, "{page:?}: run `just generate`");
        }
        assert_eq!(Page::value_variants().len(), 5, "a test of the console has the fifth");
    }

    #[test]
    fn only_tables_after_the_comment_are_replaced() {
        let page = format!("a\n\n| x |\n\n{BEGIN}| old |\n| row |\n\nb\n{BEGIN}| two |\n");
        let expected = format!("a\n\n| x |\n\n{BEGIN}| new |\n\nb\n{BEGIN}| 2 |\n");
        assert_eq!(with_tables(&page, &["| new |\n".into(), "| 2 |\n".into()]), expected);
    }
}
