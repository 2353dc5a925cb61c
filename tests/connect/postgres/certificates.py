"""The connector accepts a server's certificate exactly if libpq does."""

import subprocess

import psycopg
from capture import WORKER, Capture
from harness import wait_for
from servers import Worker

# Each certificate's common name, issuer and extension. Without an extension, OpenSSL 3.0 creates version 1.
CERTIFICATES = {
    "root": ("authority", None, "basicConstraints=CA:TRUE"),
    "namesake": ("authority", None, "basicConstraints=CA:TRUE"),
    "middle": ("middle", "root", "basicConstraints=CA:TRUE"),
    "plain": ("localhost", "middle", None),
    "misnamed": ("other", "root", None),
    "common": ("localhost", "root", "basicConstraints=CA:FALSE"),
    "overridden": ("localhost", "root", "subjectAltName=DNS:other"),
    "below_leaf": ("localhost", "misnamed", None),
    "own": ("localhost", None, None),
}
CASES = [("plain", "verify-full", "root", True), ("plain", "require", "namesake", False),
         ("misnamed", "verify-ca", "root", True), ("misnamed", "verify-full", "root", False),
         ("common", "verify-full", "root", True), ("overridden", "verify-full", "root", False),
         ("below_leaf", "verify-ca", "root", False), ("own", "verify-full", "own", True)]


def create_certificates(it: Capture) -> None:
    def openssl(arguments: str) -> None:
        subprocess.run(["openssl", *arguments.split()], cwd=home, user=it.database.user, check=True,
                       capture_output=True)

    home = it.database.dir
    for name, (common, issuer, extension) in CERTIFICATES.items():
        (home / "extension").write_text(extension or "")
        signer = f"-CA {issuer}.pem -CAkey {issuer}.key" if issuer else f"-key {name}.key"
        openssl(f"req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN={common} -keyout {name}.key -out r")
        openssl(f"x509 -req -in r {signer} -out {name}.pem {'-extfile extension' if extension else ''}")
        if issuer:
            with (home / f"{name}.pem").open("a") as chain:
                chain.write((home / f"{issuer}.pem").read_text())


def libpq_accepts(uri: str, mode: str, root: str) -> bool:
    try:
        psycopg.connect(uri, host="localhost", sslmode=mode, sslrootcert=root).close()
    except psycopg.OperationalError:
        return False
    return True


def certificates_are_judged_as_by_libpq(it: Capture) -> None:
    home = it.database.dir
    create_certificates(it)
    it.sql("CREATE TABLE t (id int PRIMARY KEY)")
    it.worker = it.enter(Worker(it.bootstrap, WORKER | {"connect.allowed.paths": home}, "secure"))

    for number, (name, mode, root, is_accepted) in enumerate(CASES):
        settings = {"ssl": "on", "ssl_cert_file": f"{home}/{name}.pem", "ssl_key_file": f"{home}/{name}.key",
                    "ssl_max_protocol_version": "TLSv1.2" if number % 4 == 0 else "TLSv1.3"}
        for setting, value in settings.items():
            it.sql(f"ALTER SYSTEM SET {setting} = '{value}'")
        it.sql("SELECT pg_reload_conf()")
        wait_for("reload", lambda file=settings["ssl_cert_file"]: it.sql("SHOW ssl_cert_file") == [(file,)])
        assert libpq_accepts(it.database.uri, mode, f"{home}/{root}.pem") == is_accepted, CASES[number]

        it.start({"database.hostname": "localhost", "database.sslmode": mode, "snapshot.mode": "initial_only",
                  "database.sslrootcert": f"{home}/{root}.pem"}, f"case{number}")
        [task] = it.worker.wait_for_tasks(f"case{number}", "RUNNING" if is_accepted else "FAILED")["tasks"]
        assert is_accepted or "certificate" in task["trace"], task
        it.worker.call("DELETE", f"/connectors/case{number}")


CHECKS = [certificates_are_judged_as_by_libpq]
