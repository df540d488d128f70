# SPDX-License-Identifier: Apache-2.0
"""A certificate authority that issues and revokes with the program openssl."""
import hashlib
import subprocess
import time

DAY = 86400
SETTINGS = """[ca]
default_ca = own
[own]
database = {name}.index
serial = {name}.serial
crlnumber = {name}.number
new_certs_dir = .
unique_subject = no
certificate = {name}.pem
private_key = {name}.key
default_md = sha256
policy = any
crl_extensions = list
[any]
commonName = supplied
[list]
authorityKeyIdentifier = keyid
[peer]
subjectAltName = IP:127.0.0.1
[authority]
basicConstraints = critical, CA:true
keyUsage = critical, keyCertSign, cRLSign
"""


def stamp(seconds):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(seconds))


class Authority:
    """Its files, and those of its certificates, are NAME.pem and NAME.key. Serial numbers begin with 1."""

    def __init__(self, directory, name="ca", parent=None, subject=None):
        self.directory, self.name = directory, name
        for suffix, text in (("cnf", SETTINGS.format(name=name)), ("index", ""), ("serial", "01\n"), ("number", "01\n")):
            (directory / f"{name}.{suffix}").write_text(text)
        if parent:
            parent.issue(name, kind="authority")
        else:
            self.request(name, subject, "-x509", "-addext", "keyUsage=critical,keyCertSign,cRLSign", "-out", f"{name}.pem")
        self.chain = self.pem() if parent else b""

    def openssl(self, *words):
        return subprocess.run(["openssl", *words], cwd=self.directory, capture_output=True, check=True).stdout

    def request(self, name, subject, *words):
        self.openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={subject or name}", "-keyout", f"{name}.key", *words)

    def sign(self, *words):
        return self.openssl("ca", "-batch", "-config", f"{self.name}.cnf", *words)

    def pem(self):
        return (self.directory / f"{self.name}.pem").read_bytes()

    def issue(self, name, until=None, subject=None, kind="peer"):
        """The file of the certificate also has the intermediate authorities."""
        self.request(name, subject, "-out", f"{name}.csr")
        own = self.sign("-notext", "-in", f"{name}.csr", "-extensions", kind, "-startdate", stamp(time.time() - DAY), "-enddate", stamp(until or time.time() + 90 * DAY))
        (self.directory / f"{name}.pem").write_bytes(own + self.chain)

    def revoke(self, *names, due_in=DAY, form="PEM"):
        """Returns the list of all revocations so far."""
        for name in names:
            self.sign("-revoke", f"{name}.pem")
        self.sign("-gencrl", "-crl_lastupdate", stamp(time.time() - 9 * DAY), "-crl_nextupdate", stamp(time.time() + due_in), "-out", "last.crl")
        return self.openssl("crl", "-in", "last.crl", "-outform", form)

    def pin(self, name):
        return hashlib.sha256(self.openssl("pkey", "-in", f"{name}.key", "-pubout", "-outform", "DER")).hexdigest()
