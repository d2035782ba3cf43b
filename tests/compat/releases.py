"""The releases that checks build or deploy. What the others have stored is frozen in stored/frozen."""

# Its documented programs must keep working, and users can roll back to it.
NEWEST = "4572095c"

# The first release of format 2, and the oldest whose stack can be updated.
OLDEST = "f67e256"

# Its stacks must still get timers.
BEFORE_TIMERS = "732a9cd"

# Its stacks have timers, but their outbox has no parameter for routes.
BEFORE_ROUTES = "24ee5f33"

# Its relay escapes no message attribute, and takes a row with any `published_at` for published.
BEFORE_ESCAPES = "12d869cd"
