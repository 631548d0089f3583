//! Parses WebDAV request bodies and formats response elements (RFC 4918, section 14).
//!
//! A property is stored under `{namespace}name`. Its value is self-contained XML: each element declares its own
//! namespace, so the value can be embedded in any document.

use std::borrow::Cow;
use std::fmt::Write as _;

use roxmltree::{Document, Node};

use crate::markup::{escaped, is_allowed};
use crate::xml::{Limits, XmlError, elements, parse};
use ringmaster_directory::error::{ApiError, ApiResult};

pub(super) const DAV: &str = "DAV:";
const XML: &str = "http://www.w3.org/XML/1998/namespace";
/// Maximum nesting of elements in a value. Real properties are flat.
const DEEPEST: usize = 32;
const LIMITS: Limits = Limits { nodes: 20_000, attributes: 1024, attributes_in_scope: 1024 };
/// A stored value has a namespace declaration for each of its elements and attributes.
const STORED_LIMITS: Limits =
    Limits { attributes: 8192, attributes_in_scope: 2 * LIMITS.attributes + DEEPEST, ..LIMITS };

impl From<XmlError> for ApiError {
    fn from(error: XmlError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// The name of a property.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Name {
    pub(super) space: String,
    pub(super) local: String,
}

impl Name {
    fn of(node: Node<'_, '_>) -> Self {
        Self { space: node.tag_name().namespace().unwrap_or("").to_owned(), local: node.tag_name().name().to_owned() }
    }

    /// Returns the stored form, `{namespace}name`.
    pub(super) fn stored(&self) -> String {
        format!("{{{}}}{}", self.space, self.local)
    }

    /// Parses a stored name. Other APIs accept any name; returns `None` if it is not a valid XML name.
    pub(super) fn of_stored(name: &str) -> Option<Self> {
        let (space, local) = match name.strip_prefix('{') {
            Some(rest) => rest.rsplit_once('}')?,
            None => ("", name),
        };
        let starts = |char: char| char.is_alphabetic() || char == '_';
        let goes_on = |char: char| starts(char) || char.is_ascii_digit() || matches!(char, '-' | '.');
        let valid = local.starts_with(starts) && local.chars().all(goes_on);
        valid.then(|| Self { space: space.to_owned(), local: local.to_owned() })
    }

    /// Builds an element with this name. `value` must already be XML.
    pub(super) fn element(&self, value: &str) -> String {
        let Self { space, local } = self;
        if space == DAV {
            format!("<D:{local}>{value}</D:{local}>")
        } else {
            format!("<{local} xmlns=\"{}\">{value}</{local}>", escaped(space))
        }
    }
}

/// The properties that a PROPFIND requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    All,
    Names,
    These(Vec<Name>),
}

/// Parses a `propfind` body. An empty body selects all properties.
pub(super) fn wanted(text: &str) -> ApiResult<Wanted> {
    if text.trim().is_empty() {
        return Ok(Wanted::All);
    }
    let document = parsed(text)?;
    let root = rooted(&document, "propfind")?;
    for child in dav_children(root) {
        match child.tag_name().name() {
            "allprop" => return Ok(Wanted::All),
            "propname" => return Ok(Wanted::Names),
            "prop" => return Ok(Wanted::These(child.children().filter(Node::is_element).map(Name::of).collect())),
            _ => {}
        }
    }
    Err(ApiError::invalid("the propfind element is empty: add prop, allprop or propname"))
}

/// Parses a `propertyupdate` body into changes, in document order. A value of `None` removes the property.
pub(super) fn changes(text: &str) -> ApiResult<Vec<(Name, Option<String>)>> {
    let document = parsed(text)?;
    let root = rooted(&document, "propertyupdate")?;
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
                content(property, DEEPEST, &mut value)?;
            }
            changes.push((Name::of(property), sets.then_some(value)));
        }
    }
    if changes.is_empty() {
        return Err(ApiError::invalid("the propertyupdate element changes nothing: add set or remove, with prop"));
    }
    Ok(changes)
}

/// Whether the text is a `propertybehavior` document (RFC 2518, section 12.12).
pub(super) fn is_property_behavior(text: &str) -> bool {
    parsed(text).is_ok_and(|document| rooted(&document, "propertybehavior").is_ok())
}

/// The body of a LOCK request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LockInfo {
    /// The holder's description of itself, as XML.
    pub(super) owner: String,
    pub(super) shared: bool,
}

pub(super) fn lock_info(text: &str) -> ApiResult<LockInfo> {
    let document = parsed(text)?;
    let root = rooted(&document, "lockinfo")?;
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
    if let Some(said) = dav_children(root).find(|child| child.tag_name().name() == "owner") {
        content(said, DEEPEST, &mut owner)?;
    }
    Ok(LockInfo { owner, shared })
}

fn parsed(text: &str) -> ApiResult<Document<'_>> {
    let document = parse(text, LIMITS)?;
    refuse_stray_text(document.root_element())?;
    let nowhere = |node: Node<'_, '_>| node.namespaces().any(|space| space.name().is_some() && space.uri().is_empty());
    if document.descendants().any(nowhere) {
        return Err(ApiError::invalid(
            "a prefix is bound to an empty namespace (xmlns:x=\"\"): give it a namespace, or remove the prefix",
        ));
    }
    Ok(document)
}

/// Checks the elements that structure a request. Properties, owners and unknown elements (section 17) may contain anything.
fn refuse_stray_text(node: Node<'_, '_>) -> Result<(), XmlError> {
    let is_structure = |child: &Node<'_, '_>| {
        let names = ["allprop", "include", "lockscope", "locktype", "prop", "propname", "remove", "set"];
        !node.has_tag_name((DAV, "prop")) && names.into_iter().any(|name| child.has_tag_name((DAV, name)))
    };
    elements(node)?.filter(is_structure).try_for_each(refuse_stray_text)
}

fn rooted<'a, 'text>(document: &'a Document<'text>, name: &str) -> ApiResult<Node<'a, 'text>> {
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
fn content(node: Node<'_, '_>, deepest: usize, into: &mut String) -> ApiResult<()> {
    if deepest == 0 {
        return Err(ApiError::invalid("the value of a property is nested too deeply: use at most 32 levels"));
    }
    for child in node.children() {
        if child.is_text() {
            into.push_str(&escaped(child.text().unwrap_or("")));
        } else if child.is_element() {
            let name = Name::of(child);
            let _ = write!(into, "<{} xmlns=\"{}\"", name.local, escaped(&name.space));
            for (at, attribute) in child.attributes().enumerate() {
                // An XML parser would normalize a literal newline or tab in an attribute to a space.
                let value = escaped(attribute.value()).replace('\n', "&#10;").replace('\t', "&#9;");
                let local = attribute.name();
                let _ = match attribute.namespace() {
                    None => write!(into, " {local}=\"{value}\""),
                    Some(XML) => write!(into, " xml:{local}=\"{value}\""),
                    Some(space) => write!(into, " xmlns:a{at}=\"{}\" a{at}:{local}=\"{value}\"", escaped(space)),
                };
            }
            into.push('>');
            content(child, deepest - 1, into)?;
            let _ = write!(into, "</{}>", name.local);
        }
    }
    Ok(())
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

    fn name(space: &str, local: &str) -> Name {
        Name { space: space.to_owned(), local: local.to_owned() }
    }

    #[test]
    fn a_propfind_says_what_is_wanted() {
        let of =
            |inner: &str| wanted(&format!("<?xml version=\"1.0\"?><a:propfind xmlns:a=\"DAV:\">{inner}</a:propfind>"));
        assert_eq!(wanted(" ").ok(), Some(Wanted::All));
        assert_eq!(of("<a:allprop/>").ok(), Some(Wanted::All));
        assert_eq!(of("<a:propname/>").ok(), Some(Wanted::Names));
        let these = Wanted::These(vec![name(DAV, "getetag"), name("urn:x", "color"), name("", "plain")]);
        assert_eq!(of("<a:prop><a:getetag/><color xmlns='urn:x'/><plain/></a:prop>").ok(), Some(these));
        for wrong in ["", "<a:nothing/>", "<a:prop>getetag</a:prop>", "text<a:allprop/>", "<a:prop>"] {
            assert!(of(wrong).is_err(), "{wrong}");
        }
        assert!(of("<a:prop><b:c xmlns:b=''/></a:prop>").is_err(), "a prefix of nothing");
        assert!(wanted("<propfind><allprop/></propfind>").is_err(), "another namespace");
        let entity =
            "<!DOCTYPE p [<!ENTITY e SYSTEM 'file:///etc/passwd'>]><propfind xmlns='DAV:'><allprop/></propfind>";
        assert!(wanted(entity).is_err(), "document types are refused");
    }

    #[test]
    fn values_stand_by_themselves() {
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
    fn reads_the_scope_and_owner_of_a_lock() {
        let of = |scope: &str, rest: &str| {
            lock_info(&format!(
                "<lockinfo xmlns='DAV:'><lockscope><{scope}/></lockscope><locktype><write/></locktype>{rest}</lockinfo>"
            ))
        };
        assert_eq!(of("shared", "").ok(), Some(LockInfo { owner: String::new(), shared: true }));
        let owner = "<href xmlns=\"DAV:\">mailto:ann@x</href>".to_owned();
        let exclusive = of("exclusive", "<owner><href>mailto:ann@x</href></owner>");
        assert_eq!(exclusive.ok(), Some(LockInfo { owner, shared: false }));
        assert!(of("other", "").is_err() && lock_info("<lockinfo xmlns='DAV:'/>").is_err());
    }

    #[test]
    fn what_is_too_deep_is_refused() {
        let nested = |levels: usize| {
            let (open, close) = ("<a>".repeat(levels), "</a>".repeat(levels));
            changes(&format!("<propertyupdate xmlns='DAV:'><set><prop>{open}{close}</prop></set></propertyupdate>"))
        };
        assert!(nested(20).is_ok() && nested(40).is_err() && nested(15_000).is_err());
    }

    #[test]
    fn names_come_back() {
        for name in [name("DAV:", "a"), name("", "b.c"), name("urn:{x}", "é")] {
            assert_eq!(Name::of_stored(&name.stored()), Some(name));
        }
        assert_eq!(Name::of_stored("color"), Some(name("", "color")));
        for other in ["two words", "{urn:x}", "{urn:x", "1st", "a<b"] {
            assert_eq!(Name::of_stored(other), None, "{other}");
        }
    }

    #[test]
    fn documents_that_are_bent() {
        let valid = [
            "<D:propertyupdate xmlns:D='DAV:' xmlns:o='urn:outer'><D:set><D:prop><o:a>x &lt;&#13;<o:in o:at='1&#10;2' b='&quot;'>y\
             </o:in></o:a></D:prop></D:set><D:remove><D:prop><b xmlns=''/></D:prop></D:remove></D:propertyupdate>",
            "<a:propfind xmlns:a='DAV:'><a:prop><a:getetag/><color xmlns='urn:x'/></a:prop></a:propfind>",
            "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype><owner>a</owner></lockinfo>",
        ];
        try_text(&valid, |text| {
            drop((wanted(text), lock_info(text), value(text)));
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
            let refused = wanted(&format!("<propfind xmlns='DAV:'{declared}>{}</propfind>", "<prop/>".repeat(9_000)));
            assert!(refused.is_err_and(|refused| refused.detail.contains("attributes")));
            assert!(begun.elapsed() < std::time::Duration::from_millis(500), "{:?}", begun.elapsed());
        }
    }
}
