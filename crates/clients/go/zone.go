package lockstead

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"strings"
)

var (
	// zoneName matches IANA names, but not the paths and POSIX rules that TZ may also hold.
	zoneName = regexp.MustCompile(`^([A-Za-z_-]+|[A-Za-z]+(/[\w+-]+)+|[CEMP]ST\d[CEMP]DT)$`)
	zoneFile = regexp.MustCompile(`zoneinfo[^/]*/(?:posix/|right/)?(.+)$`)
)

// hostZone returns the IANA name of the time zone that cron uses on this host, or "" if it can't tell. Package time
// calls that zone "Local", so it is no help.
func hostZone() string {
	if given := strings.TrimPrefix(os.Getenv("TZ"), ":"); given != "" && given != "/etc/localtime" {
		if match := zoneFile.FindStringSubmatch(given); match != nil {
			return match[1]
		}
		return zoneName.FindString(given)
	}
	link, err := os.Readlink("/etc/localtime")
	if errors.Is(err, fs.ErrNotExist) && runtime.GOOS != "windows" {
		return "UTC"
	}
	if match := zoneFile.FindStringSubmatch(link); match != nil {
		return match[1]
	}
	text, _ := os.ReadFile("/etc/timezone")
	return zoneName.FindString(strings.TrimSpace(string(text)))
}
