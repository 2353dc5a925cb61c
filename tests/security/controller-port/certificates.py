"""Certificates of X.509 version 1, as `openssl x509 -req` wrote them before OpenSSL 3.2."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

SEQUENCE = 0x30
BIT_STRING = 0x03
VERSION_3 = bytes.fromhex("a003020102")
SHA256_WITH_RSA = bytes.fromhex("300d06092a864886f70d01010b0500")


class Authority:
    """A CA with its files in a new folder. All of them have the same name."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.key = rsa.generate_private_key(65537, 2048)
        self.truststore = folder / "ca.pem"
        self.truststore.write_bytes(self._sign("CN=ca", self.key, days_left=1))

    def issue(self, file_name: str, days_left: int = 1) -> Path:
        """A keystore for CN=broker."""
        key = rsa.generate_private_key(65537, 2048)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        keystore = self.truststore.with_name(file_name)
        keystore.write_bytes(private + self._sign("CN=broker", key, days_left))
        return keystore

    def _sign(self, subject: str, key: rsa.RSAPrivateKey, days_left: int) -> bytes:
        now = datetime.now(UTC)
        template = (
            x509.CertificateBuilder()
            .issuer_name(x509.Name.from_rfc4514_string("CN=ca"))
            .subject_name(x509.Name.from_rfc4514_string(subject))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(days=7))
            .not_valid_after(now + timedelta(days=days_left))
            .sign(self.key, SHA256())
        )

        # The library writes only version 3. Version 1 is the same without the first field.
        _, fields = template.tbs_certificate_bytes.split(VERSION_3, 1)
        body = _der(SEQUENCE, fields)
        signature = _der(BIT_STRING, b"\0" + self.key.sign(body, padding.PKCS1v15(), SHA256()))

        certificate = x509.load_der_x509_certificate(_der(SEQUENCE, body + SHA256_WITH_RSA + signature))
        assert certificate.version == x509.Version.v1
        return certificate.public_bytes(Encoding.PEM)


def _der(tag: int, content: bytes) -> bytes:
    """An element of at least 256 bytes."""
    return bytes([tag, 0x82]) + len(content).to_bytes(2) + content
