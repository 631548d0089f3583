//! The reader of every XML request body, for S3 and WebDAV. It knows the elements of neither.
//!
//! [`parse`] resolves CDATA sections and references and refuses document types. Call it only after the request is
//! authenticated or admitted. Read the result with [`elements`] and [`text`], which never skip content.

use std::borrow::Cow;

use roxmltree::{Document, Node, ParsingOptions};

/// The deepest nesting of elements: twice what the value of a WebDAV property may have.
const MAX_DEPTH: usize = 64;
/// Maximum characters of a name or a parser message to quote in an error.
const MAX_QUOTED: usize = 120;

/// Bounds the parser's time and memory.
#[derive(Clone, Copy)]
pub(crate) struct XmlLimits {
    /// Elements, texts and comments.
    pub(crate) nodes: u32,
    /// Attributes of the whole document, including namespace declarations.
    pub(crate) attributes: usize,
    /// Attributes of one element and its ancestors. The parser compares each of them with the others.
    pub(crate) attributes_in_scope: usize,
}

/// Why a document was refused, as a message for the client.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct XmlError(String);

/// Detects the encoding by the byte order mark or the first `<` (XML 1.0, appendix F).
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, XmlError> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let pairs = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
        String::from_utf16(&pairs.collect::<Option<Vec<u16>>>()?).ok().map(Cow::Owned)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] | rest @ [b'<', 0, ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] | rest @ [0, b'<', ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest).ok().map(Cow::Borrowed),
    };
    text.ok_or_else(|| XmlError("the body is neither UTF-8 nor UTF-16: send XML in UTF-8".to_owned()))
}

/// Parses a document. White space before its declaration is tolerated, because templates often have some.
pub(crate) fn parse(text: &str, limits: XmlLimits) -> Result<Document<'_>, XmlError> {
    check_tags(text, limits)?;
    // Without document types there are no entities to expand.
    let options = ParsingOptions { allow_dtd: false, nodes_limit: limits.nodes, ..ParsingOptions::default() };
    Document::parse_with_options(text.trim_ascii_start(), options).map_err(|error| match error {
        roxmltree::Error::NodesLimitReached => {
            XmlError(format!("the body has more than {} elements and texts: send fewer at once", limits.nodes))
        }
        _ => {
            let reason = error.to_string().replace(|char| !crate::markup::is_allowed(char), "?");
            XmlError(format!("the body is not well-formed XML: {reason:.MAX_QUOTED$}"))
        }
    })
}

/// The children of an element that must contain only elements.
pub(crate) fn elements<'a, 'text>(node: Node<'a, 'text>) -> Result<impl Iterator<Item = Node<'a, 'text>>, XmlError> {
    if texts(node).any(|text| !text.trim_ascii().is_empty()) {
        return Err(XmlError(format!("{} contains text: put the text in a child element, or remove it", label(node))));
    }
    Ok(node.children().filter(Node::is_element))
}

/// The content of an element that must contain only text.
pub(crate) fn text(node: Node<'_, '_>) -> Result<String, XmlError> {
    match node.first_element_child() {
        Some(child) => Err(XmlError(format!("{} must contain only text: remove {}", label(node), label(child)))),
        None => Ok(texts(node).collect()),
    }
}

/// Names an element in an error message.
pub(crate) fn label(node: Node<'_, '_>) -> String {
    format!("the element {:.MAX_QUOTED$}", node.tag_name().name())
}

fn texts<'a>(node: Node<'a, '_>) -> impl Iterator<Item = &'a str> {
    node.children().filter(Node::is_text).filter_map(|child| child.text())
}

/// Checks the depth and the numbers of attributes in linear time. Syntax errors are left to the parser.
fn check_tags(mut rest: &str, limits: XmlLimits) -> Result<(), XmlError> {
    // For each open element, the number of attributes in its scope.
    let (mut open, mut total) = (Vec::<usize>::new(), 0);
    while let Some((_, markup)) = rest.split_once('<') {
        let mut sections = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")].into_iter();
        if let Some((content, end)) = sections.find_map(|(start, end)| Some((markup.strip_prefix(start)?, end))) {
            rest = content.split_once(end).unwrap_or_default().1;
            continue;
        }
        let (length, attributes) = measure_tag(markup);
        let tag;
        (tag, rest) = markup.split_at(length);
        let in_scope = open.last().copied().unwrap_or(0) + attributes;
        total += attributes;
        if total > limits.attributes || in_scope > limits.attributes_in_scope {
            return Err(XmlError(format!(
                "the body has more than {} attributes, or more than {} on one element and its ancestors: send fewer",
                limits.attributes, limits.attributes_in_scope
            )));
        }
        if tag.starts_with('/') {
            open.pop();
        } else if !tag.ends_with('/') {
            open.push(in_scope);
        }
        if open.len() > MAX_DEPTH {
            return Err(XmlError(format!("the body is nested too deeply: use at most {MAX_DEPTH} levels")));
        }
    }
    Ok(())
}

/// The bytes before the `>` that ends a tag, and the number of its attributes.
fn measure_tag(markup: &str) -> (usize, usize) {
    let (mut quote, mut attributes) = (None, 0);
    for (at, byte) in markup.bytes().enumerate() {
        match (quote, byte) {
            (None, b'>') => return (at, attributes),
            (None, b'=') => attributes += 1,
            (None, b'"' | b'\'') => quote = Some(byte),
            _ if quote == Some(byte) => quote = None,
            _ => {}
        }
    }
    (markup.len(), attributes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: XmlLimits = XmlLimits { nodes: 100, attributes: 3, attributes_in_scope: 2 };

    #[test]
    fn decodes_utf8_and_utf16_with_or_without_a_byte_order_mark() {
        let plain = "<a>\u{e9}\u{1f600}</a>";
        for text in [plain.to_owned(), format!("\u{feff}{plain}")] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).ok().as_deref(), Some(plain));
            }
            assert!(decode(&little[..little.len() - 1]).is_err());
        }
        assert!(decode(b"<a>\xe9</a>").is_err());
    }

    #[test]
    fn text_joins_cdata_and_references_across_comments() {
        let document = parse("\n<?xml version='1.0'?><a> x<!-- y --><![CDATA[<&]]>&amp;<?p q?>&#47;</a>", LIMITS);
        let document = document.expect("it is well-formed");
        assert_eq!(text(document.root_element()).ok().as_deref(), Some(" x<&&/"));
        assert!(elements(document.root_element()).is_err());
    }

    #[test]
    fn limits_count_markup_but_not_text() {
        let three = "a='' b='' c=''";
        for (document, is_accepted) in [
            (format!("<r>{three}<!--><x {three}>--><![CDATA[<x {three}>]]></r>"), true),
            ("<r a='==='><x b=''/><x c=''></x></r>".to_owned(), true),
            ("<r a='/>'><x b='\"' c=''/></r>".to_owned(), false),
            (format!("<r>{}</r>", "<x a=''/>".repeat(4)), false),
            (format!("<r>{}</r>", "<x/>".repeat(100)), false),
            ("<x>".repeat(65) + &"</x>".repeat(65), false),
            ("<!DOCTYPE r [<!ENTITY e 'x'>]><r>&e;</r>".to_owned(), false),
        ] {
            assert_eq!(parse(&document, LIMITS).is_ok(), is_accepted, "{document}");
        }
    }
}
