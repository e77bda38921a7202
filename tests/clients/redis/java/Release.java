/** The ways in which hand-written locks delete a key only if it still has their value. */
enum Release {
    SCRIPT,
    TRANSACTION;

    static final String LUA =
            "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
}
