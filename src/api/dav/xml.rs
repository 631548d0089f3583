//! Parses WebDAV request bodies and formats response elements (RFC 4918, section 14).
//!
//! A property is stored under `{namespace}name`. Its value is self-contained XML: each element declares its own
//! namespace, so the value can be embedded in any document.

use std::borrow::Cow;
use std::fmt::Write as _;

use roxmltree::{Document, Node};

use crate::markup::{escaped, is_allowed};
use crate::xml::{XmlError, XmlLimits, elements, parse};
use ringmaster_directory::error::{ApiError, ApiResult};

pub(super) const DAV: &str = "DAV:";
const XML: &str = "http://www.w3.org/XML/1998/namespace";
/// Maximum nesting of elements in a value. Real properties are flat.
const MAX_DEPTH: usize = 32;
const LIMITS: XmlLimits = XmlLimits { nodes: 20_000, attributes: 1024, attributes_in_scope: 1024 };
/// The limits for parsing a stored value. They are higher, because storing adds a namespace declaration to each element
/// and attribute.
const STORED_LIMITS: XmlLimits =
    XmlLimits { attributes: 8192, attributes_in_scope: 2 * LIMITS.attributes + MAX_DEPTH, ..LIMITS };

impl From<XmlError> for ApiError {
    fn from(error: XmlError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// The name of a property.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct DavPropertyName {
    pub(super) namespace: String,
    pub(super) local: String,
}

impl DavPropertyName {
    fn of(node: Node<'_, '_>) -> Self {
        Self {
            namespace: node.tag_name().namespace().unwrap_or("").to_owned(),
            local: node.tag_name().name().to_owned(),
        }
    }

    /// Returns the stored form, `{namespace}name`.
    pub(super) fn stored(&self) -> String {
        format!("{{{}}}{}", self.namespace, self.local)
    }

    /// Parses a stored name. Other APIs accept any name; returns `None` if it is not a valid XML name.
    pub(super) fn from_stored(name: &str) -> Option<Self> {
        let (namespace, local) = match name.strip_prefix('{') {
            Some(rest) => rest.rsplit_once('}')?,
            None => ("", name),
        };
        let is_start_char = |char: char| char.is_alphabetic() || char == '_';
        let is_name_char = |char: char| is_start_char(char) || char.is_ascii_digit() || matches!(char, '-' | '.');
        let valid = local.starts_with(is_start_char) && local.chars().all(is_name_char);
        valid.then(|| Self { namespace: namespace.to_owned(), local: local.to_owned() })
    }

    /// Builds an element with this name. `value` must already be XML.
    pub(super) fn element(&self, value: &str) -> String {
        let Self { namespace, local } = self;
        if namespace == DAV {
            format!("<D:{local}>{value}</D:{local}>")
        } else {
            format!("<{local} xmlns=\"{}\">{value}</{local}>", escaped_attribute(namespace))
        }
    }
}

/// The properties that a PROPFIND requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PropfindSelection {
    All,
    Names,
    Listed(Vec<DavPropertyName>),
}

/// Parses a `propfind` body. An empty body selects all properties.
pub(super) fn parse_propfind(text: &str) -> ApiResult<PropfindSelection> {
    if text.trim().is_empty() {
        return Ok(PropfindSelection::All);
    }
    let document = parse_document(text)?;
    let root = expect_root(&document, "propfind")?;
    for child in dav_children(root) {
        match child.tag_name().name() {
            "allprop" => return Ok(PropfindSelection::All),
            "propname" => return Ok(PropfindSelection::Names),
            "prop" => {
                return Ok(PropfindSelection::Listed(
                    child.children().filter(Node::is_element).map(DavPropertyName::of).collect(),
                ));
            }
            _ => {}
        }
    }
    Err(ApiError::invalid("the propfind element is empty: add prop, allprop or propname"))
}

/// Parses a `propertyupdate` body into changes, in document order. A value of `None` removes the property.
pub(super) fn changes(text: &str) -> ApiResult<Vec<(DavPropertyName, Option<String>)>> {
    let document = parse_document(text)?;
    let root = expect_root(&document, "propertyupdate")?;
    let mut changes = Vec::new();
    for change in dav_children(root) {
        let sets = match change.tag_name().name() {
            "set" => true,
            "remove" => false,
            _ => continue,
        };
        let props = dav_children(change).filter(|child| child.tag_name().name() == "prop");
        for property in props.flat_map(|prop| prop.children()).filter(Node::is_element) {
            let mut value = String::new();
            if sets {
                write_content(property, MAX_DEPTH, &mut value)?;
            }
            changes.push((DavPropertyName::of(property), sets.then_some(value)));
        }
    }
    if changes.is_empty() {
        return Err(ApiError::invalid("the propertyupdate element changes nothing: add set or remove, with prop"));
    }
    Ok(changes)
}

/// Whether the text is a `propertybehavior` document (RFC 2518, section 12.12).
pub(super) fn is_property_behavior(text: &str) -> bool {
    parse_document(text).is_ok_and(|document| expect_root(&document, "propertybehavior").is_ok())
}

/// The body of a LOCK request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DavLockInfo {
    /// The holder's description of itself, as XML.
    pub(super) owner: String,
    pub(super) shared: bool,
}

pub(super) fn lock_info(text: &str) -> ApiResult<DavLockInfo> {
    let document = parse_document(text)?;
    let root = expect_root(&document, "lockinfo")?;
    let is = |of: &str, name: &str| {
        dav_children(root).any(|child| {
            child.tag_name().name() == of && dav_children(child).any(|kind| kind.tag_name().name() == name)
        })
    };
    let shared = is("lockscope", "shared");
    if shared == is("lockscope", "exclusive") || !is("locktype", "write") {
        return Err(ApiError::invalid(
            "the lockinfo element is not valid: use locktype write and lockscope exclusive or shared",
        ));
    }
    let mut owner = String::new();
    if let Some(element) = dav_children(root).find(|child| child.tag_name().name() == "owner") {
        write_content(element, MAX_DEPTH, &mut owner)?;
    }
    Ok(DavLockInfo { owner, shared })
}

fn parse_document(text: &str) -> ApiResult<Document<'_>> {
    let document = parse(text, LIMITS)?;
    refuse_stray_text(document.root_element())?;
    let has_empty_binding = |node: Node<'_, '_>| {
        node.namespaces().any(|namespace| namespace.name().is_some() && namespace.uri().is_empty())
    };
    if document.descendants().any(has_empty_binding) {
        return Err(ApiError::invalid(
            "a prefix is bound to an empty namespace (xmlns:x=\"\"): give it a namespace, or remove the prefix",
        ));
    }
    Ok(document)
}

/// Checks the elements that structure a request. Properties, owners and unknown elements (section 17) may contain
/// anything.
fn refuse_stray_text(node: Node<'_, '_>) -> Result<(), XmlError> {
    let is_structure = |child: &Node<'_, '_>| {
        let names = ["allprop", "include", "lockscope", "locktype", "prop", "propname", "remove", "set"];
        !node.has_tag_name((DAV, "prop")) && names.into_iter().any(|name| child.has_tag_name((DAV, name)))
    };
    elements(node)?.filter(is_structure).try_for_each(refuse_stray_text)
}

fn expect_root<'a, 'text>(document: &'a Document<'text>, name: &str) -> ApiResult<Node<'a, 'text>> {
    let root = document.root_element();
    if root.has_tag_name((DAV, name)) {
        return Ok(root);
    }
    Err(ApiError::invalid(format!("the body is not a {name} element in the DAV: namespace")))
}

fn dav_children<'a, 'text>(node: Node<'a, 'text>) -> impl Iterator<Item = Node<'a, 'text>> {
    node.children().filter(|child| child.tag_name().namespace() == Some(DAV))
}

/// Serializes the children of `node`, with a namespace declaration on each element.
fn write_content(node: Node<'_, '_>, max_depth: usize, into: &mut String) -> ApiResult<()> {
    if max_depth == 0 {
        return Err(ApiError::invalid("the value of a property is nested too deeply: use at most 32 levels"));
    }
    for child in node.children() {
        if child.is_text() {
            into.push_str(&escaped(child.text().unwrap_or("")));
        } else if child.is_element() {
            let name = DavPropertyName::of(child);
            let _ = write!(into, "<{} xmlns=\"{}\"", name.local, escaped_attribute(&name.namespace));
            for (at, attribute) in child.attributes().enumerate() {
                let value = escaped_attribute(attribute.value());
                let local = attribute.name();
                let _ = match attribute.namespace() {
                    None => write!(into, " {local}=\"{value}\""),
                    Some(XML) => write!(into, " xml:{local}=\"{value}\""),
                    Some(namespace) => {
                        write!(into, " xmlns:a{at}=\"{}\" a{at}:{local}=\"{value}\"", escaped_attribute(namespace))
                    }
                };
            }
            into.push('>');
            write_content(child, max_depth - 1, into)?;
            let _ = write!(into, "</{}>", name.local);
        }
    }
    Ok(())
}

/// Escapes an attribute value or a namespace, in which a parser would normalize a literal newline or tab to a space.
fn escaped_attribute(text: &str) -> String {
    escaped(text).replace('\n', "&#10;").replace('\t', "&#9;")
}

/// Returns a stored value as XML. Other APIs accept any text, so a value that is not well-formed is escaped.
pub(super) fn value(stored: &str) -> Cow<'_, str> {
    let is_plain = !stored.contains(['<', '&', '>']) && stored.chars().all(is_allowed);
    if is_plain || parse(&format!("<v>{stored}</v>"), STORED_LIMITS).is_ok() {
        Cow::Borrowed(stored)
    } else {
        escaped(stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    fn name(namespace: &str, local: &str) -> DavPropertyName {
        DavPropertyName { namespace: namespace.to_owned(), local: local.to_owned() }
    }

    #[test]
    fn parses_propfind_selection() {
        let of = |inner: &str| {
            parse_propfind(&format!("<?xml version=\"1.0\"?><a:propfind xmlns:a=\"DAV:\">{inner}</a:propfind>"))
        };
        assert_eq!(parse_propfind(" ").ok(), Some(PropfindSelection::All));
        assert_eq!(of("<a:allprop/>").ok(), Some(PropfindSelection::All));
        assert_eq!(of("<a:propname/>").ok(), Some(PropfindSelection::Names));
        let these = PropfindSelection::Listed(vec![name(DAV, "getetag"), name("urn:x", "color"), name("", "plain")]);
        assert_eq!(of("<a:prop><a:getetag/><color xmlns='urn:x'/><plain/></a:prop>").ok(), Some(these));
        for wrong in ["", "<a:nothing/>", "<a:prop>getetag</a:prop>", "text<a:allprop/>", "<a:prop>"] {
            assert!(of(wrong).is_err(), "{wrong}");
        }
        assert!(of("<a:prop><b:c xmlns:b=''/></a:prop>").is_err(), "a prefix of nothing");
        assert!(parse_propfind("<propfind><allprop/></propfind>").is_err(), "another namespace");
        let entity =
            "<!DOCTYPE p [<!ENTITY e SYSTEM 'file:///etc/passwd'>]><propfind xmlns='DAV:'><allprop/></propfind>";
        assert!(parse_propfind(entity).is_err(), "document types are refused");
    }

    #[test]
    fn values_declare_their_own_namespaces() {
        let text = "<D:propertyupdate xmlns:D='DAV:' xmlns:o='urn:outer'><D:set><D:prop>\
                    <o:a>x &lt; <o:in o:at='1' b='\"'>y</o:in></o:a></D:prop></D:set>\
                    <D:remove><D:prop><b xmlns=''/></D:prop></D:remove></D:propertyupdate>";
        let read = changes(text).expect("it is valid");
        let inner = "x &lt; <in xmlns=\"urn:outer\" xmlns:a0=\"urn:outer\" a0:at=\"1\" b=\"&quot;\">y</in>";
        assert_eq!(read, [(name("urn:outer", "a"), Some(inner.to_owned())), (name("", "b"), None)]);
        assert_eq!(value(inner), inner);
        assert_eq!(value("a < b\u{1}"), "a &lt; b");
        let shown = read[0].0.element(inner);
        let again =
            format!("<D:propertyupdate xmlns:D='DAV:'><D:set><D:prop>{shown}</D:prop></D:set></D:propertyupdate>");
        assert_eq!(changes(&again).expect("it is valid")[0], read[0]);
    }

    #[test]
    fn namespaces_keep_their_white_space() {
        let set = |property: &str| {
            let text = format!("<propertyupdate xmlns='DAV:'><set><prop>{property}</prop></set></propertyupdate>");
            changes(&text).expect("it is valid").remove(0)
        };
        let (name, value) = set("<o:a xmlns:o='urn:&#9;&#10;&#13;x'><o:in o:at='1'/></o:a>");
        let shown = name.element(value.as_deref().expect("it is set"));
        assert_eq!(set(&shown), (name, value));
    }

    #[test]
    fn reads_the_scope_and_owner_of_a_lock() {
        let of = |scope: &str, rest: &str| {
            lock_info(&format!(
                "<lockinfo xmlns='DAV:'><lockscope><{scope}/></lockscope><locktype><write/></locktype>{rest}</lockinfo>"
            ))
        };
        assert_eq!(of("shared", "").ok(), Some(DavLockInfo { owner: String::new(), shared: true }));
        let owner = "<href xmlns=\"DAV:\">mailto:ann@x</href>".to_owned();
        let exclusive = of("exclusive", "<owner><href>mailto:ann@x</href></owner>");
        assert_eq!(exclusive.ok(), Some(DavLockInfo { owner, shared: false }));
        assert!(of("other", "").is_err() && lock_info("<lockinfo xmlns='DAV:'/>").is_err());
    }

    #[test]
    fn rejects_deep_nesting() {
        let nested = |levels: usize| {
            let (open, close) = ("<a>".repeat(levels), "</a>".repeat(levels));
            changes(&format!("<propertyupdate xmlns='DAV:'><set><prop>{open}{close}</prop></set></propertyupdate>"))
        };
        assert!(nested(20).is_ok() && nested(40).is_err() && nested(15_000).is_err());
    }

    #[test]
    fn property_names_round_trip() {
        for name in [name("DAV:", "a"), name("", "b.c"), name("urn:{x}", "é")] {
            assert_eq!(DavPropertyName::from_stored(&name.stored()), Some(name));
        }
        assert_eq!(DavPropertyName::from_stored("color"), Some(name("", "color")));
        for other in ["two words", "{urn:x}", "{urn:x", "1st", "a<b"] {
            assert_eq!(DavPropertyName::from_stored(other), None, "{other}");
        }
    }

    #[test]
    fn fuzz_documents() {
        let valid = [
            "<D:propertyupdate xmlns:D='DAV:' xmlns:o='urn:outer'><D:set><D:prop><o:a>x &lt;&#13;<o:in o:at='1&#10;2' b='&quot;'>y\
             </o:in></o:a></D:prop></D:set><D:remove><D:prop><b xmlns=''/></D:prop></D:remove></D:propertyupdate>",
            "<a:propfind xmlns:a='DAV:'><a:prop><a:getetag/><color xmlns='urn:x'/></a:prop></a:propfind>",
            "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype><owner>a</owner></lockinfo>",
        ];
        try_text(&valid, |text| {
            drop((parse_propfind(text), lock_info(text), value(text)));
            for (name, value) in changes(text).unwrap_or_default() {
                let Some(value) = value else { continue };
                let set = name.element(&value);
                let again = format!(
                    "<D:propertyupdate xmlns:D='DAV:'><D:set><D:prop>{set}</D:prop></D:set></D:propertyupdate>"
                );
                assert_eq!(changes(&again).ok(), Some(vec![(name, Some(value))]));
            }
        });
    }

    /// The XML parser compares each name with every other name in scope, so a body full of attributes would take
    /// seconds.
    #[test]
    fn many_attributes_are_refused() {
        let many = |form: fn(usize) -> String| (0..9_000).map(form).collect::<String>();
        let (names, spaces) = (many(|at| format!(" a{at}=''")), many(|at| format!(" xmlns:a{at}='b'")));
        for declared in [names, spaces] {
            let begun = tokio::time::Instant::now();
            let refused =
                parse_propfind(&format!("<propfind xmlns='DAV:'{declared}>{}</propfind>", "<prop/>".repeat(9_000)));
            assert!(refused.is_err_and(|refused| refused.detail.contains("attributes")));
            assert!(begun.elapsed() < std::time::Duration::from_millis(500), "{:?}", begun.elapsed());
        }
    }
}
