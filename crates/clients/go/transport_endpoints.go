package lockstead

import (
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

var jwtAsAddress = regexp.MustCompile(`\beyJ[\w.-]{32}`)

// readEndpoints returns the addresses in a list, each once and in its normal form. All have the same scheme.
func readEndpoints(list string, logger *slog.Logger) ([]string, error) {
	if list == "" {
		var isSet bool
		if list, isSet = os.LookupEnv("LOCKSTEAD_ENDPOINTS"); !isSet {
			list = "http://127.0.0.1:7401"
		}
	}
	if jwtAsAddress.MatchString(list) {
		return nil, errors.New("lockstead: endpoints or LOCKSTEAD_ENDPOINTS has a JWT in place of an address: give it as the key")
	}
	var addresses []string
	for i, item := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		address, hadUser, err := readAddress(item)
		if err != nil {
			// A password may contain commas, so any item of such a list may be a part of one.
			if strings.ContainsAny(list, "@?#") {
				return nil, fmt.Errorf("lockstead: endpoint %d %w", i+1, err)
			}
			return nil, fmt.Errorf("lockstead: %q %w", item, err)
		}
		if hadUser {
			logger.Warn("the user and password in an endpoint are ignored", "endpoint", address)
		}
		if len(addresses) > 0 && isHTTPS(address) != isHTTPS(addresses[0]) {
			return nil, errors.New("lockstead: the endpoints must be all https or all http")
		}
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if len(addresses) == 0 {
		return nil, errors.New("lockstead: endpoints or LOCKSTEAD_ENDPOINTS is empty: give an address like http://10.0.0.1:7401")
	}
	return addresses, nil
}

// readAddress returns an address with its scheme and host in lower case, and without a user or a trailing slash.
func readAddress(text string) (address string, hadUser bool, err error) {
	if strings.ContainsAny(text, "?#") {
		return "", false, errors.New("has a query or a fragment: remove everything from the ? or #")
	}
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", false, errors.New("is not an address like http://10.0.0.1:7401 " +
			"(file:// is only for `lockstead exec` and Rust)")
	}
	if !strings.Contains(u.Host, "%") { // The zone of an IPv6 address is case-sensitive.
		u.Host = strings.ToLower(u.Host)
	}
	hadUser, u.User = u.User != nil, nil
	return strings.TrimRight(u.String(), "/"), hadUser, nil
}

func isHTTPS(address string) bool { return strings.HasPrefix(address, "https:") }
