//! Reading and writing the XML documents of S3.

use roxmltree::{Document, Node};

use crate::error::{ImportError, Result};

/// Parses a document whose root element is `root`, so that a web page is never mistaken for an empty listing.
pub(crate) fn parse<'a>(text: &'a str, root: &str) -> Result<Document<'a>> {
    let document = Document::parse(text).ok().filter(|document| document.root_element().tag_name().name() == root);
    document.ok_or_else(|| {
        ImportError::Unsupported(format!(
            "the response is not the S3 document {root}: check that the URL is an S3 endpoint"
        ))
    })
}

/// The elements of this name at any depth below `node`.
pub(crate) fn all<'a, 'i>(node: Node<'a, 'i>, name: &'static str) -> impl Iterator<Item = Node<'a, 'i>> {
    node.descendants().filter(move |node| node.tag_name().name() == name)
}

/// The text of a child element. Empty if there is none.
pub(crate) fn text<'a>(node: Node<'a, '_>, name: &str) -> &'a str {
    node.children().find(|child| child.tag_name().name() == name).and_then(|child| child.text()).unwrap_or_default()
}

/// The content of an element in a form that ignores order, namespaces, indentation and empty elements.
pub(crate) fn canonical(node: Node<'_, '_>) -> String {
    if node.first_element_child().is_none() {
        return escape(node.text().unwrap_or_default());
    }
    let children = node.children().filter(Node::is_element).map(|child| (child.tag_name().name(), canonical(child)));
    let filled = children.filter(|(_, content)| !content.is_empty());
    let mut elements: Vec<String> = filled.map(|(name, content)| format!("<{name}>{content}</{name}>")).collect();
    elements.sort();
    elements.concat()
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
