//! What is wrong with a configuration, and how it is shown.

use std::{fmt, path::Path};

use annotate_snippets::{AnnotationKind, Level, Renderer, Snippet};
pub use millpond_node::config::problem::{Place, Problem, Severity};
use millpond_payload::tables::NotUtf8;

use super::tree::Source;

/// All problems of a configuration, with the texts they point into.
#[derive(Debug)]
pub struct Problems {
    pub sources: Vec<Source>,
    pub list: Vec<Problem>,
}

impl Problems {
    pub fn unreadable(path: &Path, error: &std::io::Error) -> Problems {
        let problem = Problem::error("MP0308", format!("cannot read {}: {error}", path.display()))
            .hint(Some("a commented example is in deploy/examples/edge.toml".to_owned()));
        Problems { sources: Vec::new(), list: vec![problem] }
    }

    /// A file that is not UTF-8 is shown as it was probably meant, with the position of the first invalid byte.
    pub fn not_utf8(path: &Path, found: NotUtf8) -> Problems {
        let NotUtf8 { encoding, text, at } = found;
        let end = text[at..].chars().next().map_or(at, |c| at + c.len_utf8());
        let problem = Problem::error("MP0308", format!("the file is not UTF-8 but {encoding}"))
            .at(Some(Place { source: 0, span: at..end }))
            .label("first character that is not UTF-8")
            .hint(Some("save the file as UTF-8; in PowerShell: … | Set-Content -Encoding utf8 FILE".to_owned()));
        Problems { sources: vec![Source { name: path.display().to_string(), text }], list: vec![problem] }
    }

    /// Appends these problems to those of other texts.
    pub fn move_into(self, sources: &mut Vec<Source>, list: &mut Vec<Problem>) {
        let before = sources.len();
        sources.extend(self.sources);
        list.extend(self.list.into_iter().map(|mut problem| {
            problem.place.iter_mut().for_each(|place| place.source += before);
            problem
        }));
    }

    pub fn errors(&self) -> usize {
        self.list.iter().filter(|problem| problem.severity == Severity::Error).count()
    }

    /// Formats them like rustc, ordered by position.
    pub fn render(&self, styled: bool) -> String {
        let renderer = if styled { Renderer::styled() } else { Renderer::plain() };
        let mut list: Vec<&Problem> = self.list.iter().collect();
        list.sort_by_key(|problem| problem.place.as_ref().map(|place| (place.source, place.span.start)));
        list.iter().map(|problem| self.render_one(problem, &renderer)).collect::<Vec<_>>().join("\n")
    }

    fn render_one(&self, problem: &Problem, renderer: &Renderer) -> String {
        let level = match problem.severity {
            Severity::Error => Level::ERROR,
            Severity::Warning => Level::WARNING,
        };
        let title = level.primary_title(problem.message.as_str()).id(problem.code);
        let mut group = title.elements(Vec::<Snippet<'_, annotate_snippets::Annotation<'_>>>::new());
        if let Some(place) = &problem.place {
            let source = &self.sources[place.source];
            let mark = AnnotationKind::Primary.span(place.span.clone()).label(problem.label.as_deref());
            group = group.element(Snippet::source(source.text.as_str()).path(source.name.as_str()).annotation(mark));
        }
        if let Some(hint) = &problem.hint {
            group = group.element(Level::HELP.with_name("hint").message(hint.as_str()));
        }
        renderer.render(&[group]).to_string()
    }
}

impl std::error::Error for Problems {}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(false))
    }
}
