package lockstead

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// keyFileBytesMax limits what is read, since a wrong path may lead to a disk.
// A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end.
const keyFileBytesMax = 8192 + 64

var (
	keyAsPath     = regexp.MustCompile(`^[^\w./]*lsk_[^./\\]{29,}$|\beyJ[^/\\]{29,}$`)
	wellFormedKey = regexp.MustCompile(`^(lsk_|eyJ)[!-~]*$`)
)

// secret is a key. It is a function so that no dump of the client shows it.
type secret func() string

func newSecret(key string) secret {
	key = strings.Trim(strings.TrimSpace(key), `"'`)
	return func() string { return key }
}

// credentials holds the API key of a client, and reads its file again when the cluster refuses it.
type credentials struct {
	given   secret // by the option Key, or nil
	file    string
	current atomic.Value
}

// load chooses the first key: by the options, or else LOCKSTEAD_KEY, or else LOCKSTEAD_KEY_FILE.
func (c *credentials) load(isHTTPS bool, logger *slog.Logger) error {
	if c.given == nil {
		c.given = newSecret(os.Getenv("LOCKSTEAD_KEY"))
		if file := os.Getenv("LOCKSTEAD_KEY_FILE"); file != "" && c.file == "" && c.given() == "" {
			if isHTTPS {
				c.file = file
			} else {
				logger.Warn("LOCKSTEAD_KEY_FILE is ignored: a key is only sent over https")
			}
		}
	}
	c.current.Store(c.given)
	if c.file == "" {
		return nil
	}
	key, err := readKeyFile(c.file)
	if err != nil {
		return fmt.Errorf("lockstead: %w", err)
	}
	c.current.Store(newSecret(key))
	return nil
}

func (c *credentials) get() string { return c.current.Load().(secret)() }

// replace switches to a key that is not among the refused ones. It returns false if there is none.
func (c *credentials) replace(refused []string) bool {
	var fromFile string
	if info, err := os.Stat(c.file); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
		fromFile, _ = readKeyFile(c.file)
	}
	for _, key := range []string{c.get(), fromFile} {
		if key != "" && !slices.Contains(refused, key) {
			c.current.Store(newSecret(key))
			return true
		}
	}
	return false
}

// readKeyFile returns the key in a file in UTF-8, without the spaces or quotes around it. No error shows its content.
func readKeyFile(path string) (string, error) {
	if keyAsPath.MatchString(path) {
		return "", errors.New("the key file is a key, not a path: put it into LOCKSTEAD_KEY")
	}
	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("can't read the key file: %w", err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, keyFileBytesMax+1))
	key := strings.Trim(withoutByteOrderMarks(text), " \t\r\n\"'")
	switch {
	case err != nil:
		return "", fmt.Errorf("can't read the key file: %w", err)
	case len(text) > keyFileBytesMax:
		return "", fmt.Errorf("the key file %s is longer than %d bytes, so it holds no key in UTF-8", path, keyFileBytesMax)
	case key == "":
		return "", fmt.Errorf("the key file %s is empty", path)
	case !wellFormedKey.MatchString(key):
		return "", fmt.Errorf("the key file %s holds no key: it must be UTF-8, and a key begins with lsk_ or eyJ, "+
			"and has no spaces", path)
	}
	return key, nil
}

func readCAFile(path string) (*x509.CertPool, error) {
	if keyAsPath.MatchString(path) {
		return nil, errors.New("the CA file is a key, not a path: put it into LOCKSTEAD_KEY")
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("can't read the CA file: %w", err)
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM([]byte(withoutByteOrderMarks(content))) {
		return nil, fmt.Errorf("the CA file %s must have a certificate as PEM in UTF-8, with LF or CRLF", path)
	}
	return trusted, nil
}

// withoutByteOrderMarks also drops those in the middle, where cat leaves them.
func withoutByteOrderMarks(content []byte) string {
	return strings.ReplaceAll(string(content), "\ufeff", "")
}
