"""Finds what would end the caller's session during the check in an account, which could then delete nothing."""

import os
from collections.abc import Iterator

from botocore.exceptions import ClientError, CredentialRetrievalError, LoginError, SSOError, TokenRetrievalError
from botocore.session import Session

# Asking AWS who the caller is needs no permission, so each of these errors is about the credentials.
REFUSALS = (ClientError, CredentialRetrievalError, LoginError, SSOError, TokenRetrievalError)
EXPIRING = """\
Your credentials are in AWS_SESSION_TOKEN, so they cannot be renewed. If they expire during the run, nothing is deleted. Unless they last
for three hours, unset them, and use a profile of `aws login` or `aws sso login`.
"""
CLOUDSHELL = """\
CloudShell ends after about 20 minutes without input, even while a program runs. Nothing is deleted then. Run the check on your own
machine, or press a key every 10 minutes.
"""
LOGIN = """\
`aws login` renews credentials only in the Region where you signed in. Unless that was {region}, first run `aws login --region {region}`.
"""
OTHER_REGION = """\
your profile of `aws login` has the Region {home}, so its credentials cannot be renewed in {region}; set AWS_REGION={home}, \
or run `aws configure set region {region}` and `aws login` for that profile"""


def remedy(refusal: Exception) -> str:
    unset = "unset AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, " if os.environ.get("AWS_ACCESS_KEY_ID") else ""
    cause = str(refusal).strip().rstrip(".")
    return f"could not sign in: {cause}; {unset}run `aws login` or `aws sso login`, and name its profile in AWS_PROFILE"


def warnings() -> Iterator[str]:
    """Yields what only the caller can judge. Raises an error if the profile of `aws login` has another Region than the check."""
    if os.environ.get("AWS_SESSION_TOKEN"):
        yield EXPIRING
    if os.environ.get("AWS_EXECUTION_ENV") == "CloudShell":
        yield CLOUDSHELL

    session = Session()
    profile = session.get_scoped_config()
    profile = session.full_config["profiles"].get(profile.get("source_profile"), profile)
    region = os.environ.get("AWS_REGION") or session.get_config_variable("region")
    if region and "login_session" in profile and not os.environ.get("AWS_ACCESS_KEY_ID"):
        if profile.get("region", region) != region:
            raise RuntimeError(OTHER_REGION.format(home=profile["region"], region=region))
        yield LOGIN.format(region=region)
