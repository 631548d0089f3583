"""Renders the types, bounds and generics of rustdoc JSON as Rust source for use outside the crate."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from rust_api_model import Crate, Json, Key

# Stands for a type that has no public path. It is valid only where the compiler can infer it.
INFERRED = "_"


class Inexpressible(Exception):
    """The construct cannot be written outside the crate."""


@dataclass(frozen=True)
class Generics:
    """Rendered generic parameters. All bounds are predicates, so that two lists can be concatenated."""

    lifetimes: tuple[str, ...] = ()
    parameters: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: Generics) -> Generics:
        return Generics(
            self.lifetimes + other.lifetimes, self.parameters + other.parameters, self.predicates + other.predicates
        )

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(parameter.removeprefix("const ").split(":")[0] for parameter in self.parameters)

    @property
    def declaration(self) -> str:
        return angled(self.lifetimes + self.parameters)

    @property
    def arguments(self) -> str:
        return angled(self.lifetimes + self.names)

    @property
    def turbofish(self) -> str:
        """Omits lifetimes, which a call may not specify when they are late-bound."""
        return f"::{angled(self.names)}" if self.names else ""

    @property
    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""


def angled(parts: tuple[str, ...]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def tupled(parts: list[str]) -> str:
    return f"({parts[0]},)" if len(parts) == 1 else f"({', '.join(parts)})"


@dataclass(frozen=True)
class Syntax:
    """Renders the JSON of one crate."""

    crate: Crate
    # The public path of every item that has one.
    names: dict[Key, str]
    self_type: str = "Self"
    # Replaces elided lifetimes.
    elided: str | None = None
    # Added to the bounds of each `impl Trait`.
    extra_bound: str | None = None
    # Collects the types that were rendered as INFERRED.
    unnamed: list[str] = field(default_factory=list)

    def type(self, node: Json | None) -> str:
        if node is None:
            return "()"
        ((kind, value),) = node.items()
        match kind:
            case "primitive":
                return "!" if value == "never" else str(value)
            case "generic":
                return self.self_type if value == "Self" else str(value)
            case "resolved_path":
                if self.crate.key(value["id"]) not in self.names:
                    self.unnamed.append(value["path"])
                    return INFERRED
                return self.path(value)
            case "tuple":
                return tupled([self.type(element) for element in value])
            case "slice":
                return f"[{self.type(value)}]"
            case "array":
                return f"[{self.type(value['type'])}; {value['len']}]"
            case "borrowed_ref":
                lifetime = self._lifetime(value["lifetime"] or "'_")
                prefix = ("" if lifetime == "'_" else f"{lifetime} ") + ("mut " if value["is_mutable"] else "")
                return f"&{prefix}{self._pointee(value['type'])}"
            case "raw_pointer":
                return f"*{'mut' if value['is_mutable'] else 'const'} {self._pointee(value['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(value, self.extra_bound)}"
            case "dyn_trait":
                parts = [self._binder(t["generic_params"]) + self.path(t["trait"]) for t in value["traits"]]
                return "dyn " + " + ".join(parts + ([self._lifetime(value["lifetime"])] if value["lifetime"] else []))
            case "function_pointer":
                inputs = [parameter for _, parameter in value["sig"]["inputs"]]
                return f"{self._binder(value['generic_params'])}fn{self._call(inputs, value['sig']['output'])}"
            case "qualified_path":
                owner, name = self.type(value["self_type"]), value["name"] + self._arguments(value["args"])
                if value["trait"] and value["trait"]["path"]:
                    return f"<{owner} as {self.path(value['trait'])}>::{name}"
                return f"{owner}::{name}"
        raise Inexpressible(f"a type of kind {kind} is not supported")

    def path(self, node: Json, constraints: tuple[str, ...] = ()) -> str:
        key = self.crate.key(node["id"])
        if key not in self.names:
            raise Inexpressible(f"{node['path']} has no public path")
        return self.names[key] + self._arguments(node["args"], constraints)

    def bounds(self, nodes: list[Json], extra: str | None = None) -> str:
        parts = [self._bound(node) for node in nodes]
        return " + ".join(parts + ([extra] if extra and extra not in parts else []))

    def generics(self, node: Json) -> Generics:
        lifetimes, parameters, predicates = [], [], []
        for parameter in node["params"]:
            name = parameter["name"]
            ((kind, value),) = parameter["kind"].items()
            if kind == "lifetime":
                lifetimes += [name] if name != "'_" else []
                predicates += [f"{name}: {longer}" for longer in value["outlives"]]
            elif kind == "const":
                parameters.append(f"const {name}: {self.type(value['type'])}")
            elif not value["is_synthetic"]:
                parameters.append(name)
                predicates += [f"{name}: {self.bounds(value['bounds'])}"] if value["bounds"] else []
        for predicate in node["where_predicates"]:
            ((kind, value),) = predicate.items()
            if kind == "bound_predicate":
                subject = self._binder(value["generic_params"]) + self.type(value["type"])
                predicates.append(f"{subject}: {self.bounds(value['bounds'])}")
            elif kind == "lifetime_predicate":
                predicates.append(f"{value['lifetime']}: {' + '.join(value['outlives'])}")
            else:
                raise Inexpressible(f"a predicate of kind {kind} is not supported")
        return Generics(tuple(lifetimes), tuple(parameters), tuple(predicates))

    def _lifetime(self, name: str) -> str:
        return self.elided if name == "'_" and self.elided else name

    def _pointee(self, node: Json) -> str:
        text = self.type(node)
        return f"({text})" if text.startswith(("dyn ", "impl ")) and " + " in text else text

    def _binder(self, parameters: list[Json]) -> str:
        return f"for{angled(tuple(parameter['name'] for parameter in parameters))} " if parameters else ""

    def _call(self, inputs: list[Json], output: Json | None) -> str:
        # `fn(..)` and `Fn(..)` start their own scope for lifetime elision.
        scope = replace(self, elided=None)
        result = f" -> {scope._pointee(output)}" if output else ""
        return f"({', '.join(scope.type(node) for node in inputs)}){result}"

    def _bound(self, node: Json) -> str:
        ((kind, value),) = node.items()
        if kind == "outlives":
            return self._lifetime(value)
        if kind == "use":
            return f"use<{', '.join(self._lifetime(next(iter(captured.values()))) for captured in value)}>"
        modifier = "?" if value["modifier"] == "maybe" else ""
        return self._binder(value["generic_params"]) + modifier + self.path(value["trait"])

    def _arguments(self, node: Json | None, constraints: tuple[str, ...] = ()) -> str:
        if node is None:
            return angled(constraints)
        if "parenthesized" in node:
            return self._call(node["parenthesized"]["inputs"], node["parenthesized"]["output"])
        parts = [self._term(argument) for argument in node["angle_bracketed"]["args"]]
        for constraint in node["angle_bracketed"]["constraints"]:
            name, binding = constraint["name"] + self._arguments(constraint["args"]), constraint["binding"]
            if "equality" in binding:
                parts.append(f"{name} = {self._term(binding['equality'])}")
            else:
                parts.append(f"{name}: {self.bounds(binding['constraint'])}")
        return angled((*parts, *constraints))

    def _term(self, node: Json) -> str:
        ((kind, value),) = node.items()
        if kind == "lifetime":
            return self._lifetime(value)
        return self.type(value) if kind == "type" else str(value["value"] or value["expr"])
