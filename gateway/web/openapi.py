"""The OpenAPI document of the management API, derived from the operations."""

import inspect
from collections.abc import Iterable
from typing import Any, Final

from gateway import __version__
from gateway.manage.operation import PREFIX, UPLOAD, Operation
from gateway.manage.operations import login

_BINARY: Final = {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}
_ERRORS: Final = {
    "400": "The body is not a JSON object, is too long, or is truncated.",
    "401": "The credential is missing, wrong or revoked.",
    "403": "The caller's role is too weak, or the request did not use HTTPS.",
    "408": "The request body did not arrive in time.",
    "409": "The gateway refused the operation in its current state.",
    "411": "An upload has no Content-Length.",
    "413": "An upload exceeds its limit or the free disk space.",
    "422": "An argument is invalid.",
    "429": "Too many failed logins or concurrent transfers; see Retry-After.",
    "503": "The broker is not running.",
}
_SCHEMAS: Final = {
    "Result": {
        "type": "object",
        "required": ["result"],
        "properties": {
            "result": {},
            "warnings": {"type": "array", "items": {"type": "string"}},
            "change": {"type": "object", "description": "What it changed in the settings, as in GET /changes."},
        },
    },
    "Error": {
        "type": "object",
        "required": ["error"],
        "properties": {"error": {"type": "string"}, "code": {"type": "string"}},
    },
}


def takes_password(operation: Operation[Any, Any]) -> bool:
    """Whether the caller authenticates with HTTP Basic instead of a token."""
    return operation in (login.login, login.setup)


def document(operations: Iterable[Operation[Any, Any]]) -> dict[str, Any]:
    paths: dict[str, dict[str, Any]] = {}
    for operation in operations:
        paths.setdefault(PREFIX + operation.path, {})[operation.method.lower()] = _describe(operation)
    return {
        "openapi": "3.1.0",
        "info": {"title": "Forebay management API", "version": __version__},
        "paths": paths,
        "components": {
            "schemas": _SCHEMAS,
            "responses": {status: {"description": text, "content": _json("Error")} for status, text in _ERRORS.items()},
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer"},
                "password": {"type": "http", "scheme": "basic"},
            },
        },
    }


def _describe(operation: Operation[Any, Any]) -> dict[str, Any]:
    schema = operation.schema
    properties = {
        name: property_schema
        if name in schema["required"]
        else property_schema | {"default": operation.parameters[name].default}
        for name, property_schema in schema["properties"].items()
    }
    described: dict[str, Any] = {
        "operationId": operation.name,
        "tags": [operation.name.partition(".")[0]],
        "description": f"{inspect.getdoc(operation.function)}\n\nRequires the {operation.role} role.",
        "x-role": operation.role,
        "security": [{"password" if takes_password(operation) else "token": []}],
        "responses": {
            "200": {"description": "Success.", "content": _BINARY if operation.downloads else _json("Result")},
            **{status: {"$ref": f"#/components/responses/{status}"} for status in _ERRORS},
        },
    }
    if operation.has_json_body:
        body = {"application/json": {"schema": schema | {"properties": properties}}}
        return described | {"requestBody": {"required": bool(schema["required"]), "content": body}}
    described["parameters"] = [
        {"name": name, "in": "query", "required": name in schema["required"], "schema": property_schema}
        for name, property_schema in properties.items()
    ]
    if UPLOAD in operation.parameters:
        limit = f"At most {operation.upload_bytes_max} bytes."
        described["requestBody"] = {"required": True, "description": limit, "content": _BINARY}
    return described


def _json(schema: str) -> dict[str, Any]:
    return {"application/json": {"schema": {"$ref": f"#/components/schemas/{schema}"}}}
