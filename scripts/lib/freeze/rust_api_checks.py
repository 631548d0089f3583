"""Turns a public API into checks: lines of Rust that compile only while one part of the API stays as it is.

The functions and macros that the checks use are in rust_api_prelude.rs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial

from rust_api_model import Api, Item, Json, Key, referenced_keys
from rust_api_syntax import Generics, Inexpressible, Syntax, tupled

# Users build and match the types of these modules, so those types may gain neither fields nor variants.
CLOSED_MODULES = ("client", "protocol")

# The first four cannot be named on stable Rust. The others follow from private fields and are not promised.
IGNORED_TRAITS = ("Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "Drop", "RefUnwindSafe", "UnwindSafe")

# Stands for the name of a check's function or module until the checks are numbered.
NAME = "@"


@dataclass(frozen=True, order=True)
class Check:
    subject: str
    code: str
    # rustdoc does not say whether a future is Send. Such a check is a guess, kept only if the release passes it.
    guess: bool = False


class Checks:
    """The checks for an API, and the gaps: the parts of the API that no check covers."""

    def __init__(self, api: Api, names: dict[Key, str]) -> None:
        self.api = api
        self.names = names
        self.checks: list[Check] = []
        self.gaps: set[str] = set()
        self.closed = closed_types(api)
        self._bounds: dict[str, set[str]] = {}
        self._paths()
        for key in api.paths:
            if key not in api.definitions:
                self.gaps.add(f"{names[key]}: re-exported from {key.path[0]}, so only its path is checked")
            elif key.kind not in ("module", "variant"):
                item = api.definitions[key]
                self._attempt(names[key], Syntax(item.crate, names), partial(self._item, key, item))
        for impl in api.impls():
            self._impl(impl)
        for subject, bounds in self._bounds.items():
            self.checks.append(Check(subject, f"implements!({subject}: {' + '.join(sorted(bounds))});"))
        self.checks = sorted(set(self.checks))

    def _attempt(self, subject: str, syntax: Syntax, render: Callable[[Syntax], Iterator[str | Check]]) -> None:
        syntax = replace(syntax, unnamed=[])
        try:
            for code in render(syntax):
                self.checks.append(code if isinstance(code, Check) else Check(subject, code))
        except Inexpressible as reason:
            self.gaps.add(f"{subject}: {reason}")
        self.gaps.update(f"{subject}: accepts any type in place of {name} (no public path)" for name in syntax.unnamed)

    def _paths(self) -> None:
        modules: dict[str, set[str]] = {}
        for export in self.api.exports:
            modules.setdefault("::".join(("rm", *export.path[1:-1])), set()).add(export.path[-1])
        for module, members in modules.items():
            imports = ", ".join(f"{member} as _" for member in sorted(members))
            self.checks.append(Check(module, f"use {module}::{{{imports}}};"))
        for key, (first, *others) in self.api.paths.items():
            for other in others if key.kind != "module" else []:
                self.checks.append(Check(self.names[key], f"same!({NAME}, {'::'.join(first)}, {'::'.join(other)});"))

    def _item(self, key: Key, item: Item, syntax: Syntax) -> Iterator[str | Check]:
        path = self.names[key]
        if item.kind == "function":
            yield from _function(path, item.inner, Generics(), syntax)
        elif item.kind in ("constant", "static"):
            yield f"fn {NAME}() {{ typed!(&{path}, {syntax.type(item.inner['type'])}); }}"
        elif item.kind == "type_alias":
            generics = syntax.generics(item.inner["generics"])
            body = f"let _: Is<{syntax.type(item.inner['type'])}> = x;"
            yield f"fn {NAME}{generics.declaration}(x: Is<{path}{generics.arguments}>){generics.where} {{ {body} }}"
        elif item.kind in ("struct", "enum"):
            yield from _data_type(path, item, key in self.closed, syntax)
        elif item.kind == "trait":
            yield from _trait(path, item, syntax)
        else:
            raise Inexpressible(f"only the path of a {item.kind} is checked")

    def _impl(self, impl: Item) -> None:
        inner = impl.inner
        keys = list(referenced_keys(impl.crate, [inner["for"], inner["trait"]]))
        probe = Syntax(impl.crate, self.names, elided="'e")
        own = [key for key in keys if self.api.is_own(key)]
        if inner["is_negative"] or not own or any(key not in self.names for key in own):
            return  # Users cannot name this impl. A signature that exposes such a type is reported as a gap.
        subject = probe.type(inner["for"])
        if probe.unnamed:
            return
        syntax = replace(probe, self_type=subject, elided=None)
        if inner["trait"]:
            if inner["trait"]["path"].split("::")[-1] not in IGNORED_TRAITS:
                self._attempt(subject, replace(syntax, elided="'e"), partial(self._trait_impl, impl))
            return
        for member in impl.crate.items(inner["items"]):
            if member.data["visibility"] == "public":
                self._attempt(f"{subject}::{member.name}", syntax, partial(_member, inner, member))

    def _trait_impl(self, impl: Item, syntax: Syntax) -> Iterator[str]:
        subject = syntax.self_type
        constraints = []
        for member in impl.crate.items(impl.inner["items"]):
            if member.kind == "assoc_type" and not member.inner["generics"]["params"]:
                before = len(syntax.unnamed)
                value = syntax.type(member.inner["type"])
                constraints += [f"{member.name} = {value}"] if len(syntax.unnamed) == before else []
        before = len(syntax.unnamed)
        bound = syntax.path(impl.inner["trait"], tuple(constraints))
        if len(syntax.unnamed) > before:
            del syntax.unnamed[before:]
            return
        generics = _with_elided(syntax.generics(impl.inner["generics"]), subject + bound)
        if generics.parameters or generics.predicates or "'" in subject:
            yield _implies(generics, subject, bound)
        else:
            binder = f"for{generics.declaration} " if generics.lifetimes else ""
            self._bounds.setdefault(subject, set()).add(binder + bound)


def closed_types(api: Api) -> set[Key]:
    """Returns the items of CLOSED_MODULES and the types that their fields and signatures expose, transitively."""
    methods: dict[Key, list[Item]] = {}
    for impl in api.impls():
        if not impl.inner["trait"] and (owner := next(referenced_keys(impl.crate, impl.inner["for"]), None)):
            methods.setdefault(owner, []).extend(impl.crate.items(impl.inner["items"]))
    roots = {export.key for export in api.exports if export.path[1] in CLOSED_MODULES}
    closed, pending = set(roots), list(roots)
    while pending:
        key = pending.pop()
        item = api.definitions.get(key)
        if item is None:
            continue
        parts = [item, *(methods.get(key, []) if key in roots else [])]
        if item.kind == "trait":
            parts += item.crate.items(item.inner["items"])
        for shape in _shapes(item):
            parts += item.crate.items(_layout(shape)[1])
        found = {exposed for part in parts for exposed in referenced_keys(part.crate, part.inner)} - closed
        closed |= found
        pending += found
    return closed


def _with_elided(generics: Generics, text: str) -> Generics:
    return Generics(("'e",)) + generics if re.search(r"'e\b", text) else generics


def _implies(generics: Generics, subject: str, bound: str) -> str:
    """Checks that `subject` satisfies `bound` for all generic arguments."""
    bounded = generics + Generics(predicates=(f"{subject}: {bound}",))
    head = f"{generics.declaration}(x: Is<&{subject}>)"
    return f"fn {NAME}{head}{generics.where} {{ fn bounded{head}{bounded.where} {{}} bounded{generics.turbofish}(x) }}"


def _member(impl: Json, member: Item, syntax: Syntax) -> Iterator[str | Check]:
    generics = _with_elided(syntax.generics(impl["generics"]), syntax.self_type)
    owner = f"<{syntax.self_type}>" if "<" in syntax.self_type or " " in syntax.self_type else syntax.self_type
    yield from _associated(f"{owner}::{member.name}", member, generics, syntax)


def _associated(path: str, member: Item, generics: Generics, syntax: Syntax) -> Iterator[str | Check]:
    if member.kind == "function":
        yield from _function(path, member.inner, generics, syntax)
    elif member.kind == "assoc_const":
        body = f"typed!(&{path}, {syntax.type(member.inner['type'])});"
        yield f"fn {NAME}{generics.declaration}(){generics.where} {{ {body} }}"
    else:
        raise Inexpressible(f"the associated type {member.name} is not supported")


def _function(path: str, function: Json, outer: Generics, syntax: Syntax) -> Iterator[str | Check]:
    """Checks a signature through a wrapper with the same generics, parameters and result."""
    inputs, output, header = function["sig"]["inputs"], function["sig"]["output"], function["header"]
    own = syntax.generics(function["generics"])
    generics, callee = outer + own, path + own.turbofish
    before = len(syntax.unnamed)

    # The wrapper has no `self`, so it spells out the lifetime that a method's result borrows from `self`.
    receiver = inputs[0][1].get("borrowed_ref") if inputs and inputs[0][0] == "self" else None
    borrowed = replace(syntax, elided=receiver["lifetime"] or "'s") if receiver else syntax
    result = borrowed.type(output)
    names_borrow = receiver and not receiver["lifetime"] and re.search(r"'s\b", result)
    if names_borrow:
        generics = Generics(("'s",)) + generics

    def parameter_types(scope: Syntax) -> list[str]:
        first = replace(scope, elided="'s") if names_borrow else scope
        return [(scope if index else first).type(node) for index, (_, node) in enumerate(inputs)]

    types = parameter_types(syntax)
    arguments = [f"a{index}" for index in range(len(inputs))]
    call = f"call({tupled(arguments)}, {callee})"

    def wrapper(generics: Generics, types: list[str], result: str, body: str) -> str:
        # A type with an inferred part is not allowed in a signature, so such an argument is a local variable.
        typed = [
            (f"{name}: {text}", re.search(r"(?<![\w'])_\b", text)) for name, text in zip(arguments, types, strict=True)
        ]
        parameters = ", ".join(text for text, inferred in typed if not inferred)
        variables = "".join(f"let {text} = any(); " for text, inferred in typed if inferred)
        return f"fn {NAME}{generics.declaration}({parameters}){result}{generics.where} {{ {variables}{body} }}"

    value = f"awaited({call})" if header["is_async"] else call
    if result == "!":
        yield wrapper(generics, types, " -> !", f"{callee}({', '.join(arguments)})")
    elif len(syntax.unnamed) == before:
        yield wrapper(generics, types, f" -> Is<{result}>", value)
    else:
        yield wrapper(generics, types, "", f"let _: Is<{result}> = {value};")
    if header["is_const"]:
        yield "const " + wrapper(generics, types, "", f"std::mem::forget({callee}({', '.join(arguments)}))")
    if header["is_async"] or result.startswith("impl "):
        sendable = tuple(f"{name}: Send + Sync" for name in generics.parameters if not name.startswith("const "))
        types = parameter_types(replace(syntax, extra_bound="Send"))
        code = wrapper(generics + Generics(predicates=sendable), types, "", f"send({call})")
        yield Check(path, code, guess=True)


def _shapes(item: Item) -> list[Item]:
    """Returns a struct itself, or the variants of an enum."""
    if item.kind == "enum":
        return item.crate.items(item.inner["variants"])
    return [item] if item.kind == "struct" else []


def _layout(shape: Item) -> tuple[str, list[int | None]]:
    """Returns `unit`, `tuple` or `named`, and the field ids, with None for private fields."""
    kind = shape.inner["kind"]
    if isinstance(kind, str):
        return "unit", []
    if "tuple" in kind:
        return "tuple", kind["tuple"]
    named = kind.get("plain") or kind["struct"]
    return "named", named["fields"] + ([None] if named["has_stripped_fields"] else [])


def _data_type(path: str, item: Item, closed: bool, syntax: Syntax) -> Iterator[str]:
    generics = syntax.generics(item.inner["generics"])
    subject = path + generics.arguments
    syntax = replace(syntax, self_type=subject)
    head = f"fn {NAME}{generics.declaration}(x: &{subject}){generics.where}"
    shapes = _shapes(item)
    for shape in shapes:
        name = f"{path}::{shape.name}" if item.kind == "enum" else path
        style, ids = _layout(shape)
        fields = item.crate.items(ids)
        typed = ", ".join(f"{field.name}: {syntax.type(field.inner)}" for field in fields)
        body = f"fields!(x, {name} {{ {typed} }});"
        if len(fields) == len(ids) and not shape.non_exhaustive:
            if closed or (style == "unit" and item.kind == "struct"):
                body += f" let _: {subject} = {name}{_literal(style, fields)};"
            elif style == "tuple":
                body += f" if let {name}(..) = x {{}}"
        yield f"{head} {{ {body} }}"
    if item.kind != "enum":
        return
    complete = len(shapes) == len(item.inner["variants"]) and not item.inner["has_stripped_variants"]
    if closed and complete and not item.non_exhaustive:
        arms = " ".join(f"{path}::{shape.name} {{ .. }} => {{}}" for shape in shapes)
        yield f"{head} {{ match *x {{ {arms} }} }}"
    for shape in shapes:
        if shape.inner["discriminant"]:
            yield f"const _: () = assert!({path}::{shape.name} as i128 == {shape.inner['discriminant']['value']});"


def _literal(style: str, fields: list[Item]) -> str:
    if style == "tuple":
        return f"({', '.join('any()' for _ in fields)})"
    return f" {{ {', '.join(f'{field.name}: any()' for field in fields)} }}" if style == "named" else ""


def _trait(path: str, item: Item, syntax: Syntax) -> Iterator[str | Check]:
    generics = syntax.generics(item.inner["generics"])
    bound = path + generics.arguments
    members = item.crate.items(item.inner["items"])
    supertraits = syntax.bounds(item.inner["bounds"])

    # Callers keep the supertraits, trait objects and methods.
    caller = generics + Generics(parameters=("This",), predicates=(f"This: ?Sized + {bound}",))
    if supertraits:
        yield _implies(caller, "This", supertraits)
    if item.inner["is_dyn_compatible"]:
        yield f"fn {NAME}{generics.declaration}(_: &dyn {bound}){generics.where} {{}}"
    for member in members:
        yield from _associated(f"<This as {bound}>::{member.name}", member, caller, replace(syntax, self_type="This"))

    # Implementors need no more than the required members, and may still override the provided ones.
    implementor = generics + Generics((), ("This",), (f"Self: {supertraits}",) if supertraits else ())
    required = [member for member in members if not (member.inner.get("has_body") or member.inner.get("value"))]
    for chosen in (required, members):
        stubs = " ".join(_stub(member, syntax) for member in chosen)
        block = f"impl{implementor.declaration} {bound} for Stub<This>{implementor.where} {{ {stubs} }}"
        yield f"fn {NAME}() {{ struct Stub<This>(This); {block} }}"


def _stub(member: Item, syntax: Syntax) -> str:
    if member.kind == "assoc_const":
        return f"const {member.name}: {syntax.type(member.inner['type'])} = panic!();"
    generics, signature = syntax.generics(member.inner["generics"]), member.inner["sig"]
    inputs = ", ".join(f"{name if name == 'self' else '_'}: {syntax.type(node)}" for name, node in signature["inputs"])
    head = f"{'async ' if member.inner['header']['is_async'] else ''}fn {member.name}{generics.declaration}"
    return f"{head}({inputs}) -> {syntax.type(signature['output'])}{generics.where} {{ loop {{}} }}"
