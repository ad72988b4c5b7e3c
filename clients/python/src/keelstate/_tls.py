"""A client's certificate directory."""

import dataclasses
import os
import ssl
import stat
from pathlib import Path

from ._errors import InvalidArgument, invalid
from ._log import log
from ._revoked import Revoked, parse_revoked
from ._trust import Trust

_MAX_FILE_BYTES = 1 << 20


def _read(path: Path) -> bytes:
    if not stat.S_ISREG((info := path.stat()).st_mode) or info.st_size > _MAX_FILE_BYTES:
        raise OSError(f"{path} is not a regular file of at most 1 MiB")
    return path.read_bytes()


class Certificates:
    """`trust` has the last valid contents of the directory. One thread at a time may reload it."""

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        self._directory = Path(directory).absolute()
        self._parsed: tuple[bytes, Revoked] | None = None
        self._problems: list[str] = []
        self.trust = Trust(*self._read_keys(None), self._read_revoked())

    def reload(self) -> None:
        """Read the files again. The list is read by itself, so that no other file can hold it up."""
        trust, problems = self.trust, []
        try:
            trust = Trust(*self._read_keys(trust), trust.revoked)
        except InvalidArgument as e:
            problems.append(e.message)
        try:
            trust = dataclasses.replace(trust, revoked=self._read_revoked())
        except InvalidArgument as e:
            problems.append(e.message)
        for problem in problems:
            if problem not in self._problems:
                log.warning("certs_dir cannot be reloaded, so what it had before stays in use: %s", problem)
        self.trust, self._problems = trust, problems

    def _read_revoked(self) -> Revoked:
        path = self._directory / "revoked.txt"
        try:
            data = _read(path)
            if self._parsed is None or self._parsed[0] != data:
                self._parsed = data, parse_revoked(data)
            return self._parsed[1]
        except FileNotFoundError:
            return frozenset()
        except (OSError, ValueError) as e:
            raise invalid(f"{path}: {e}", "certs_dir") from e

    def _read_keys(self, old: Trust | None) -> tuple[list[bytes], ssl.SSLContext]:
        ca, key, cert = paths = [self._directory / name for name in ("ca.crt", "tls.key", "tls.crt")]
        problem = "a file cannot be read"
        try:
            files = [_read(path) for path in paths]
            if old and files == old.files:
                return files, old.context
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.minimum_version, context.hostname_checks_common_name = ssl.TLSVersion.TLSv1_3, False
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # ca.crt may have an intermediate CA
            context.set_alpn_protocols(["h2"])
            problem = f"{ca} has no PEM certificate"
            context.load_verify_locations(cadata=files[0].decode("ascii", "ignore"))
            problem = f"{cert} and {key} are not a matching, unencrypted PEM pair"
            context.load_cert_chain(cert, key, password="")
        except (OSError, ValueError) as e:
            raise invalid(f"{problem} ({e}); use a directory from keelctl certs client", "certs_dir") from e
        return files, context
