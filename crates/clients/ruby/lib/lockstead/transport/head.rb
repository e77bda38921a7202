# frozen_string_literal: true

module Lockstead
  # A faster reader for the head of a response. Net::HTTP makes many objects for each header line, which is a large
  # part of the CPU time of a renewal. This reader picks the headers that are used from a head in the usual format, and
  # leaves any other format to Net::HTTP.
  class Head < Net::HTTPResponse # :nodoc:
    # A line that begins or continues a header.
    HEADER_LINE = /:|\A[ \t]+\S/
    # Headers with one line each and no extra white space, and then the empty line.
    USUAL = /\A(?:[\w-]+: [!-~][ -~]*(?<! )\r\n)*\r\n\z/
    # The headers that this client or Net::HTTP reads.
    USED = /^(lockstead-[\w-]+|content-(?:length|range)|transfer-encoding|(?:proxy-)?connection): (.*)\r$/i

    # Net::HTTPResponse.read_new calls this after it has read the status line.
    def self.each_response_header(socket, &)
      text = line = socket.readuntil("\n", true)
      text << (line = socket.readuntil("\n", true)) while HEADER_LINE.match?(line)
      USUAL.match?(text) ? text.scan(USED, &) : super(Net::BufferedIO.new(StringIO.new(text)), &)
    end
    private_class_method :each_response_header
  end
  private_constant :Head
end
