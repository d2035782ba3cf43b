"""Checks oncebox in your AWS account: shows the cost, asks, probes, audits, deletes everything, and writes oncebox-report.md.

It needs Python 3.11 to 3.15 and the credentials of an administrator, such as AWS_PROFILE=sandbox, on Linux, macOS or WSL.
Variables: ORDERS=200, YES=1 (do not ask), REPORT=FILE.
Exit status: 0 all is well; 1 a probe or the audit found something; 2 the check could not run; 3 the system stopped making progress.
"""

# This is `__main__.py` of the bundle, which runs as a zip file or unpacked.

import argparse
import os
import sys
import zipfile
from pathlib import Path


def unpacked() -> Path:
    """Returns the folder with the bundle's files. A zip is unpacked into the current folder, which also gets its Python packages."""
    bundle = Path(__file__).resolve().parent
    if bundle.is_dir():
        return bundle
    folder = Path.cwd() / f"{bundle.stem}-files"
    with zipfile.ZipFile(bundle) as archive:
        archive.extractall(folder)
    return folder


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    if os.name != "posix":
        sys.exit("this check needs Linux or macOS; on Windows, run it in WSL")
    folder = unpacked()
    sys.path.insert(0, str(folder / "infra" / "local"))
    import bootstrap

    sys.argv[0] = str(folder / "__main__.py")
    bootstrap.enter("account")
    import demo

    os.environ["ACCOUNT"] = "1"
    sys.exit(demo.exit_status(lambda: demo.main(folder / "packages")))


if __name__ == "__main__":
    main()
