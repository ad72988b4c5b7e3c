"""A client's certificate directory."""

import os
import ssl
from pathlib import Path

import grpc

from ._errors import InvalidArgument, invalid


class Certificates:
    """The last valid contents of the directory."""

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        self._directory = Path(directory).absolute()
        self._contents = self._read()

    def credentials(self) -> grpc.ChannelCredentials:
        return grpc.ssl_channel_credentials(*self._contents)

    def reload(self) -> bool:
        """Read the files again, and say whether they have changed."""
        previous = self._contents
        try:
            self._contents = self._read()
        except InvalidArgument:
            return False  # a renewal may be under way
        return self._contents != previous

    def _read(self) -> list[bytes]:
        ca, key, cert = paths = [self._directory / name for name in ("ca.crt", "tls.key", "tls.crt")]
        # gRPC would report bad files only as a failure to connect.
        check = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        problem = "a file cannot be read"
        try:
            contents = [path.read_bytes() for path in paths]
            problem = f"{ca} has no PEM certificate"
            check.load_verify_locations(ca)
            problem = f"{cert} and {key} are not a matching, unencrypted PEM pair"
            check.load_cert_chain(cert, key, password="")
        except OSError as e:
            raise invalid(f"{problem} ({e}); use a directory from keelctl certs client", "certs_dir") from e
        return contents
