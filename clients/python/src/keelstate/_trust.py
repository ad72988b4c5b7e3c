"""Which nodes a client trusts. The rules are those of internal/net/certs."""

import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ._revoked import Revoked

_ROLE = re.compile(r"(?i:keelstate)://(?:(node|admin|monitor|console)/?|(?:read|write)/[^?#]+)#?")


class Untrusted(OSError):
    """A peer has a valid certificate, but not that of a trusted node."""


def _common_name(certificate: Mapping[str, Any]) -> str:
    return str(dict(pair for part in certificate.get("subject", ()) for pair in part).get("commonName", ""))


@dataclass(frozen=True)
class Trust:
    """One version of a certificate directory. `files` are ca.crt, tls.key and tls.crt."""

    files: list[bytes]
    context: ssl.SSLContext
    revoked: Revoked

    def grpc_can_verify(self) -> bool:
        """gRPC checks only the chain, its use for servers, and the host.

        That is enough while nothing is revoked and all CAs are keelctl's, which give that use only to nodes.
        """
        own = [ca for ca in self.context.get_ca_certs()
               if re.fullmatch("Keelstate CA [A-Z2-7]{8}", _common_name(ca))]
        return not self.revoked and len(own) == self.context.cert_store_stats()["x509"]

    def check_node(self, certificate: Mapping[str, Any]) -> None:
        """Check the rest of a certificate whose chain and host are verified."""
        name, serial = _common_name(certificate), certificate["serialNumber"]
        whose = f"the certificate of {name[:64]!r}"
        roles = {role[1] for kind, uri in certificate.get("subjectAltName", ())
                 if kind == "URI" and (role := _ROLE.fullmatch(uri))}
        if not name or roles != {"node"}:
            raise Untrusted(f"{whose} is not a node's, which has a common name and only the role "
                            "keelstate://node; issue one with keelctl certs node or your CA")
        if name.encode() in self.revoked:
            raise Untrusted(f"{whose} is revoked by its name; replace the node, or remove the line from "
                            "revoked.txt")
        if int(serial, 16) in self.revoked:
            raise Untrusted(f"{whose} with serial {serial} is revoked; give the node a new one")
